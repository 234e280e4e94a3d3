# Works with GNU make 3.81 and bash 3.2, as macOS has them.
SHELL := /bin/bash

GO ?= go
FUZZTIME ?= 10s

BIN := $(CURDIR)/.bin
GOLANGCI_LINT := $(BIN)/golangci-lint-v2.15.0

# Users import or install every module outside test and examples. See "Modules" in CONTRIBUTING.md.
MODULES := . $(patsubst %/go.mod,%,$(sort $(wildcard */go.mod */*/go.mod)))
PUBLISHED := $(filter-out test test/% examples/%,$(MODULES))
NESTED := $(filter-out .,$(PUBLISHED))

# The commit of the root module that `make pin` writes into the other modules.
COMMIT = $(shell git merge-base HEAD main)

# The results of the tests, for the counts at the end.
RESULTS := $(BIN)/results
COUNTS = COUNTS=$(RESULTS) $(BIN)/counts

# The race detector needs a C compiler.
RACE = $(shell [ "$$($(GO) env CGO_ENABLED)" = 1 ] && command -v $$($(GO) env CC) >/dev/null && echo -race)

# A failed download is not an error: the tests count what they skip.
UNPACK = scripts/servers.sh $(1) || echo "Tests will be skipped if their server is not installed."

SUBMAKE = $(MAKE) --no-print-directory

.PHONY: help test unit nested otel fencing simulate integration images lint vuln fuzz bench bench-check controls cross clean counts
.PHONY: newest bench-matrix pin tidy release published servers redis postgresql cli

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-12s %s\n", $$1, $$2 }' Makefile

test: ## Run every test that this machine can run
	@mkdir -p $(BIN) && rm -f $(RESULTS)
	@status=0; \
	$(SUBMAKE) unit || status=1; \
	$(SUBMAKE) nested || status=1; \
	$(SUBMAKE) fencing || status=1; \
	$(SUBMAKE) integration || status=1; \
	$(COUNTS) total || status=1; \
	exit $$status

unit: counts ## Run the tests of the library itself, which need no server
	@[ -n "$(RACE)" ] || echo "There is no C compiler here: the tests run without -race."
	@$(COUNTS) run redlock $(GO) test -json -count=1 -shuffle=on $(RACE) ./...
	@# The race detector shortens these scenarios.
	@$(COUNTS) run redlock/recipes $(GO) test -json -count=1 -run '^TestOnce|^TestJob_EveryPeriod' ./recipes

nested: counts ## Run the tests of the published nested modules
	@status=0; \
	for module in $(NESTED); do \
		(cd $$module && $(COUNTS) run redlock/$$module \
			$(GO) test -json -count=1 -shuffle=on $(RACE) ./...) || status=1; \
	done; \
	exit $$status

otel: ## Run the tests of otelredlock, which need no server
	@$(SUBMAKE) nested NESTED=otelredlock

fencing: counts redis postgresql ## Run the examples of resources that check a fence, on real servers
	@cd examples/fencing && $(COUNTS) run redlock/examples/fencing $(GO) test -json -count=1 ./...

cli: counts redis ## Run the redlock command against real servers (part of integration)
	@cd test && $(COUNTS) run redlock/test/cli $(GO) test -json -count=1 -parallel=8 ./cli

# The other targets use the minimum version, which go.mod requires.
newest: servers ## Run the tests of the transports with the newest go-redis
	@for module in . test; do \
		cp $$module/go.mod $(BIN)/newest.mod && cp $$module/go.sum $(BIN)/newest.sum && \
		$(GO) -C $$module get -modfile $(BIN)/newest.mod github.com/redis/go-redis/v9@latest && \
		$(GO) -C $$module test -modfile $(BIN)/newest.mod -mod=mod -count=1 -parallel=8 \
			$$([ $$module = . ] && echo ./... || echo ./nodes) || exit 1; \
	done

SIMULATE ?= 2m

simulate: ## Run the simulations in fake time, with random seeds for SIMULATE=2m
	$(GO) test -count=1 -run '^(TestTwentyManagersAtOnce|TestTheFirstHolderKnows|TestOfManagers)' ./redlock -rounds 500
	$(GO) test -count=1 -timeout 0 -run '^TestSimulation(_Progress|_Revival)?$$' ./redlock -sim.seed 0 -sim.duration $(SIMULATE)

# Eight at once: with twelve, two cores are too busy for a connection in time.
integration: counts servers ## Run the tests of the test module, most of them on real servers
	@cd test && $(COUNTS) run redlock/test \
		$(GO) test -json -count=1 -shuffle=on -timeout=30m -p=1 -parallel=8 $(RACE) ./...

servers: redis ## Get every supported server: as an image, or else unpacked under .bin
	@scripts/images.sh --pull || $(call UNPACK,redis-6.0 redis-7.0 redis-8.0 valkey-8.1 valkey-9)

redis: ## Unpack Redis under .bin unless it is installed
	@command -v redis-server >/dev/null || $(call UNPACK,redis-8.0)

postgresql: ## Unpack PostgreSQL under .bin unless it is installed
	@command -v postgres >/dev/null || compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || \
		$(call UNPACK,postgresql)

images: ## Pull the servers' images, or build them from Debian packages
	@scripts/images.sh --pull

lint: $(GOLANGCI_LINT) vuln ## Check style, formatting, go.mod files, tags and known vulnerabilities
	@status=0; \
	unformatted=$$(gofmt -l .); \
	[ -z "$$unformatted" ] || { echo "not gofmt-ed: $$unformatted"; status=1; }; \
	GO=$(GO) scripts/modules.sh check $(MODULES) || status=1; \
	for module in $(MODULES); do \
		echo "lint $$module"; \
		(cd $$module && $(GO) vet ./...) || status=1; \
		(cd $$module && $(GOLANGCI_LINT) run ./...) || status=1; \
	done; \
	exit $$status

tidy: ## Run go mod tidy in every module
	@GO=$(GO) scripts/modules.sh tidy $(MODULES)

pin: ## Require the root module at COMMIT (this branch's newest commit on main) in all other modules
	@GO=$(GO) scripts/modules.sh pin "$(COMMIT)" $(filter-out .,$(MODULES))

release: ## Commit and tag the release VERSION, such as v0.2.0, without pushing it
	@GO=$(GO) scripts/release.sh "$(VERSION)" "$(NESTED)" $(filter-out .,$(MODULES))

published: ## List the directories of the modules that users import or install
	@echo $(PUBLISHED)

# It exits with 3 for a finding, and otherwise if it cannot get its data.
vuln: ## Look for known vulnerabilities in what users import
	@status=0; \
	out=$$(GOBIN=$(BIN) $(GO) install golang.org/x/vuln/cmd/govulncheck@v1.9.0 2>&1 && \
		for module in $(PUBLISHED); do (cd $$module && $(BIN)/govulncheck ./... 2>&1) || exit; done) || \
		status=$$?; \
	case $$status in \
	0) echo "govulncheck: nothing found" ;; \
	3) echo "$$out"; exit 1 ;; \
	*) echo "govulncheck did not run, it could not be had or has no data: $$(echo "$$out" | tail -n 1)" ;; \
	esac

fuzz: ## Run each fuzz target for FUZZTIME (10s)
	@grep -roE --include='*_test.go' '^func Fuzz[A-Za-z]+' . | sed 's|/[^/]*:func | |' | \
	while read -r package target; do \
		$(GO) test -run '^$$' -fuzz "^$$target\$$" -fuzztime $(FUZZTIME) $$package </dev/null || exit 1; \
	done

bench: ## Measure beside other libraries, and write docs/benchmarks.md
	cd test && $(GO) test -run '^$$' -bench Report -benchtime 1x -timeout 45m ./bench/report

bench-matrix: ## Compare default settings on distant servers, and write that section of docs/benchmarks.md
	cd test && $(GO) test -v -run '^$$' -bench Matrix -benchtime 1x ./bench/report

.PHONY: bench-contention bench-deployments bench-recipes
bench-contention: ## Measure many managers on one lock or semaphore, and write that section
	cd test && $(GO) test -run '^$$' -bench Contention -benchtime 1x -timeout 30m ./bench/report

bench-deployments: ## Measure a user's client, a cluster and the restart guard, and write that section
	cd test && $(GO) test -run '^$$' -bench Deployments -benchtime 1x ./bench/report

bench-recipes: ## Measure a change of leader and a group of locks, and write that section
	cd test && $(GO) test -run '^$$' -bench Recipes -benchtime 1x ./bench/report

bench-check: ## Compare with other libraries and fail where a bound is missed
	cd test && $(GO) test -run '^$$' -bench Bounds -benchtime 1x -timeout 20m ./bench/check

controls: ## Take each safety rule out and see that its test fails
	test/controls/run.sh

cross: ## Build what users import for every system that it supports
	@for target in linux/amd64 linux/arm64 linux/386 darwin/amd64 darwin/arm64 \
		windows/amd64 windows/arm64 windows/386; do \
		echo "build $$target"; \
		for module in $(PUBLISHED); do \
			(cd $$module && CGO_ENABLED=0 GOOS=$${target%/*} GOARCH=$${target#*/} $(GO) build -o /dev/null ./...) || exit 1; \
		done; \
	done

clean: ## Remove containers of killed test runs, and the tools and servers in .bin
	@containers=$$(docker ps -aq --filter label=org.redlock.test 2>/dev/null); \
	[ -z "$$containers" ] || docker rm -f $$containers
	rm -rf $(BIN)

counts: ## Build what counts the results of the tests
	@cd test && $(GO) build -o $(BIN)/counts ./internal/counts

# Optimising the linters takes longer than they run.
$(GOLANGCI_LINT):
	GOBIN=$(BIN) $(GO) install $(foreach tree,github.com honnef.co,-gcflags='$(tree)/...=-N -l -dwarf=false') \
		github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
	mv $(BIN)/golangci-lint $@
