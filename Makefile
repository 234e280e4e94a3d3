# Works with GNU make 3.81 and bash 3.2, as macOS has them.
SHELL := /bin/bash

# With it, cd could leave the checkout.
unexport CDPATH

GO ?= go

# Every target uses the checkout, whatever workspace surrounds it and whatever -mod the environment sets. Nothing
# here needs a version stamp, which git refuses in the checkout of another user.
OWN_GOFLAGS := -mod=readonly -buildvcs=false
export GOFLAGS := $(filter-out $(OWN_GOFLAGS),$(shell $(GO) env GOFLAGS)) $(OWN_GOFLAGS)
export GOWORK := off

# A number of inputs, because Go 1.26 sometimes reports the end of a duration as a failure.
FUZZTIME ?= 100000x
FUZZ_FLAG = -fuzz

# These targets compile copies of the source, which share the build cache only without their paths.
# The others omit the flag, so that they share the cache with go run, go test and editors.
test-all controls bench-check bench-waiting: export GOFLAGS := $(GOFLAGS) -trimpath

# BIN is quoted for the shell, because the path of the checkout may contain spaces and quotes.
# It therefore cannot be part of the name of a target.
BIN := '$(subst ','\'',$(CURDIR))/.bin'
GOLANGCI_LINT := golangci-lint-v2.15.0

# Users import or install every module outside test and examples. See "Modules" in CONTRIBUTING.md.
# The adapters and the command are modules so that users of the library do not inherit their dependencies.
# To add one, create a go.mod without a replace directive at most two directories deep, and under cmd for a
# program. Copy otelredlock/go.work beside it, adjust the path to the root module, and run `make pin`.
MODULES := . $(patsubst %/go.mod,%,$(sort $(wildcard */go.mod */*/go.mod)))
PUBLISHED := $(filter-out test test/% examples/%,$(MODULES))
NESTED := $(filter-out .,$(PUBLISHED))

# The tests of these modules need no server. The example is a module because it uses otelredlock.
UNIT := $(PUBLISHED) examples/service

# $(call select_workspace,DIR) turns GOWORK on only if DIR is in a nested module, which finds the checkout through
# its own go.work.
select_workspace = GOWORK=off; for nested in $(NESTED); do if [[ /$(1)/ == */$$nested/* ]]; then GOWORK=auto; fi; done

# $(call enter,MODULE) prepares a subshell for go commands in MODULE.
enter = $(call select_workspace,$(1)); cd $(1)

# The commit of the root module that `make pin` writes into the other modules.
COMMIT = $(shell git merge-base HEAD main)

# counts runs go test, and keeps the results for the sum in the last line. make lint runs go vet.
RESULTS := $(BIN)/results
COUNTS = COUNTS=$(RESULTS) $(BIN)/counts
GO_TEST = $(GO) test -json -count=1 -shuffle=on -vet=off

# Tests on real servers mostly wait, so more of them run at once than there are cores.
ON_SERVERS = -parallel=16 -timeout=30m

# $(call suites,TARGET...) makes every target, even after a failure, and then prints the sum.
suites = rm -f $(RESULTS); $(MAKE) --no-print-directory -k -j1 $(1); $(COUNTS) total $$?

# $(call test_modules,MODULE...,FLAGS) runs all tests of each module.
test_modules = status=0; \
	for module in $(1); do \
		($(call enter,$$module) && $(COUNTS) run "module $$module" $(GO_TEST) $(2) ./...) || status=1; \
	done; \
	exit $$status

.PHONY: help unit test test-all suite-unit suite-integration suite-cli suite-race suite-full
.PHONY: suite-rest suite-fencing counts newest newest-gocron newest-redis stress simulate servers redis ubuntu postgresql prometheus lint tidy pin release published vuln fuzz fuzz-once controls cross clean
.PHONY: bench bench-throughput bench-random bench-matrix bench-contention bench-shared bench-renewal bench-deployments bench-recipes bench-check bench-waiting

help: ## List the targets
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "%-18s %s\n", $$1, $$2 }' Makefile

unit: counts ## Test the published modules and the example service, without servers
	@$(call suites,suite-unit)

# A few of these tests are skipped on a machine that lacks PID namespaces, the tools of GNU coreutils and util-linux, or
# the loopback addresses ::1 and 127.0.0.2. Many containers forbid the namespaces. On Ubuntu, see make ubuntu.
test: counts ## Run unit, and test/integration and test/cli on one real Redis
	@$(call suites,suite-unit suite-integration suite-cli)

test-all: counts ## Run every test, with the race detector and on every supported server
	@$(call suites,suite-race suite-full suite-rest suite-fencing)

suite-unit: counts
	@$(call test_modules,$(UNIT))

# Without the race detector, the places of the tests that wait for a server's grace period can go to others.
suite-integration: counts redis
	@cd test && $(COUNTS) run test/integration $(GO_TEST) $(ON_SERVERS) -parallel=20 ./integration

# It runs alone, because each of its processes has its own session. Linux divides the processors
# among sessions, so on a busy machine the servers of another suite would get very little.
suite-cli: counts redis
	@cd test && $(COUNTS) run test/cli $(GO_TEST) $(ON_SERVERS) ./cli

# With the race detector, two packages that share two cores can reach the default timeout of go test. A thousand
# periods, or 3,000 cells of the job matrix, would take minutes more.
suite-race: counts
	@$(call test_modules,$(UNIT),-race -timeout=30m)
	@$(COUNTS) run "1,000 periods" $(GO_TEST) -run '_EveryPeriod$$|TestStatus_Polling' ./recipes -periods 1000
	@$(COUNTS) run "3,000 cells" $(GO_TEST) -run '^TestJobMatrix$$' ./recipes -matrix.cells 3000

# The integration tests run alone, because the other suites keep the processors busy with compiling.
suite-full: counts servers
	@cd test && $(COUNTS) run test/integration $(GO_TEST) -race -tags full $(ON_SERVERS) ./integration

# cli, docs, monitoring and release also run alone. The first crowds out the servers of others, the second has a demo
# with short timeouts, the third has scrapes that time out after a second, and the last compiles released commits.
suite-rest: counts servers prometheus
	@cd test && status=0 && for package in cli docs monitoring release; do \
		$(COUNTS) run test/$$package $(GO_TEST) -race -tags full $(ON_SERVERS) ./$$package || status=1; \
	done; \
	$(COUNTS) run "rest of test" $(GO_TEST) -race -tags full $(ON_SERVERS) \
		$$($(GO) list -tags full ./... | grep -Ev '/(integration|cli|docs|monitoring|release)$$') && exit $$status

# The S3 server is compiled first, so that this does not count against the timeout of the tests.
suite-fencing: counts redis postgresql
	@$(GO) -C examples/fencing tool -n versitygw >/dev/null
	@$(call test_modules,examples/fencing,-race)

# The other targets use the minimum versions, which go.mod requires.
newest: newest-gocron newest-redis ## Run the tests with the newest gocron and the newest go-redis

# -modfile does not work in a workspace, so the copy of go.mod gets the replace directive of go.work.
newest-gocron: counts
	@cd gocronredlock && \
	cp go.mod $(BIN)/gocron.mod && cp go.sum $(BIN)/gocron.sum && \
	$(GO) mod edit -replace github.com/redlock-go/redlock=../ $(BIN)/gocron.mod && \
	$(GO) get -modfile $(BIN)/gocron.mod github.com/go-co-op/gocron/v2@latest && \
	$(COUNTS) run "newest gocron" $(GO_TEST) -modfile $(BIN)/gocron.mod -mod=mod ./...

newest-redis: counts servers
	@for module in . examples/service test; do \
		cp $$module/go.mod $(BIN)/newest.mod && cp $$module/go.sum $(BIN)/newest.sum && \
		$(GO) -C $$module get -modfile $(BIN)/newest.mod github.com/redis/go-redis/v9@latest && \
		(cd $$module && $(COUNTS) run "newest go-redis in $$module" \
			$(GO_TEST) -modfile $(BIN)/newest.mod -mod=mod -tags full $(ON_SERVERS) \
			$$([ $$module != test ] && echo ./... || echo ./integration)) || exit 1; \
	done

STRESS_RUNS ?= 1000
STRESS_SECONDS ?= 15

# STRESS is a regular expression, so make must not expand its dollar signs. It also selects among the tests on servers.
stress: ## Repeat each test that matches the regular expression STRESS, or else each test of make unit
	@GO=$(GO) scripts/stress.sh '$(value STRESS)' '$(STRESS_RUNS)' '$(STRESS_SECONDS)' $(if $(value STRESS),$(MODULES),$(UNIT))

SIMULATE ?= 2m

# The table has a timeout, because fake time can hang. It runs in its directory, because go test then
# shows the outliers of a run that passes.
# The simulations all run at once, so that SIMULATE does not depend on the number of cores.
simulate: ## Run all cells of the fault matrix, and then the simulations for SIMULATE=2m, with random seeds
	$(GO) -C internal/testing/table test -count=1 -timeout 60m -table.all -table.seed 0
	$(GO) test -count=1 -run '^(TestTryLock_OneWinner|TestRenew_LossBeforeNextHolder|TestWait_SimultaneousManagers)$$' ./redlock -rounds 500
	$(GO) test -count=1 -timeout 0 -parallel 8 -run '^TestSimulation(_Progress|_Revival|_Overlap|_SlowNode|_Grace)?$$' ./internal/testing/simulation -sim.seed 0 -sim.duration $(SIMULATE)

servers: redis ## Get every supported server: as an image, or else unpacked under .bin
	@scripts/images.sh --pull || scripts/servers.sh redis-6.0 redis-7.0 redis-8.0 valkey-8.1 valkey-9

redis: ## Unpack Redis under .bin unless Valkey, or Redis 7.0 or newer, is installed
	@scripts/servers.sh redis || \
		{ echo "Install redis-server 7.0 or newer, or valkey-server. make unit needs no server."; exit 1; }

# Ubuntu forbids user namespaces since 24.04.
ubuntu: ## With sudo, allow user namespaces until the next boot, for the tests of the command as PID 1
	sudo sysctl -e -w kernel.apparmor_restrict_unprivileged_userns=0

postgresql: ## Unpack PostgreSQL under .bin unless it is installed
	@command -v postgres >/dev/null || compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || \
		scripts/servers.sh postgresql

prometheus: ## Unpack Prometheus and promtool under .bin unless they are installed
	@{ command -v prometheus && command -v promtool; } >/dev/null || scripts/servers.sh prometheus

lint: .bin/$(GOLANGCI_LINT) vuln ## Check style, formatting, go.mod files, tags and known vulnerabilities, and report old pins
	@status=0; \
	unformatted=$$(gofmt -l */); \
	[ -z "$$unformatted" ] || { echo "not gofmt-ed: $$unformatted"; status=1; }; \
	GO=$(GO) scripts/modules.sh check $(MODULES) || status=1; \
	for module in $(MODULES); do \
		echo "lint $$module"; \
		($(call enter,$$module) && $(GO) vet ./...) || status=1; \
		($(call enter,$$module) && $(BIN)/$(GOLANGCI_LINT) run ./...) || status=1; \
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
		for module in $(PUBLISHED); do ($(call enter,$$module) && $(BIN)/govulncheck ./... 2>&1) || exit; done) || \
		status=$$?; \
	case $$status in \
	0) echo "govulncheck: nothing found" ;; \
	3) echo "$$out"; exit 1 ;; \
	*) echo "govulncheck did not run, it could not be had or has no data: $$(echo "$$out" | tail -n 1)" ;; \
	esac

# The go command runs in the target's directory, and therefore in its module.
fuzz: ## Run each fuzz target on FUZZTIME=100000x inputs, or for a duration such as 10m
	@targets=$$(grep -roE --include='*_test.go' --exclude-dir=.bin '^func Fuzz[[:alnum:]_]*' . | sed 's|/[^/]*:func | |'); \
	[ -n "$$targets" ] || { echo "found no fuzz target" >&2; exit 1; }; \
	status=0; \
	while read -r dir target; do \
		echo "fuzz $$dir $$target"; \
		$(call select_workspace,$$dir); \
		$(GO) -C $$dir test -tags full -vet=off -run '^$$' -fuzztime $(FUZZTIME) $(FUZZ_FLAG) "^$$target\$$" </dev/null || status=1; \
	done <<<"$$targets"; \
	exit $$status

# The first input is a seed, so the result does not depend on chance. Behind -args, the flag does
# not make the go command compile all dependencies again with instrumentation.
fuzz-once: FUZZTIME = 1x
fuzz-once: FUZZ_FLAG = -args -test.fuzzcachedir $(BIN)/fuzz -test.fuzz
fuzz-once: fuzz ## Start the fuzzer on each target, for one input

bench: ## Measure beside other libraries, and write docs/benchmarks.md and test/bench/README.md
	cd test && $(GO) test -run '^$$' -bench Report -benchtime 1x -timeout 120m ./bench/report

bench-throughput: ## Compare the libraries on one server and on five, and write that section
	cd test && $(GO) test -run '^$$' -bench Throughput -benchtime 1x -timeout 30m ./bench/report

bench-random: ## Compare the libraries on uncontended calls that arrive at random, and write that section
	cd test && $(GO) test -run '^$$' -bench Random -benchtime 1x -timeout 30m ./bench/report

bench-matrix: ## Compare the libraries on distant servers, and write that section
	cd test && $(GO) test -v -run '^$$' -bench Matrix -benchtime 1x ./bench/report

bench-contention: ## Measure arriving requests and loops on one lock or semaphore, and write those sections
	cd test && $(GO) test -run '^$$' -bench 'Arrivals|Contention' -benchtime 1x -timeout 60m ./bench/report

bench-shared: ## Measure readers alone and with a writer, and write that section
	cd test && $(GO) test -run '^$$' -bench Shared -benchtime 1x ./bench/report

bench-renewal: ## Measure a process that holds up to a million locks, and write that section
	cd test && $(GO) test -run '^$$' -bench Renewal -benchtime 1x -timeout 30m ./bench/report

bench-deployments: ## Measure a cluster, the restart guard and the advised set-ups, and write that section
	cd test && $(GO) test -run '^$$' -bench Deployments -benchtime 1x ./bench/report

bench-recipes: ## Measure a change of leader and a group of locks, and write that section
	cd test && $(GO) test -run '^$$' -bench Recipes -benchtime 1x ./bench/report

bench-check: redis ## Check the README's speedups, and compare with the previous release
	cd test && $(GO) test -run '^$$' -bench 'README|PreviousRelease' -benchtime 1x -timeout 30m ./bench/check

bench-waiting: redis ## Compare contended locks and saturated semaphores with the previous release
	cd test && $(GO) test -run '^$$' -bench 'ContendedLock|SaturatedSemaphore' -benchtime 1x -timeout 30m ./bench/check

controls: redis ## Break the library in known ways, and check that the tests fail
	test/controls/run.sh

cross: ## Compile the modules of make unit and their tests for every supported system
	@for target in linux/amd64 linux/arm64 linux/386 darwin/amd64 darwin/arm64 \
		windows/amd64 windows/arm64 windows/386; do \
		echo "build $$target"; \
		export CGO_ENABLED=0 GOOS=$${target%/*} GOARCH=$${target#*/}; \
		for module in $(UNIT); do \
			($(call enter,$$module) && $(GO) build -o /dev/null ./... && $(GO) test -c -vet=off -o /dev/null ./... >/dev/null) || exit 1; \
		done; \
	done

clean: ## Remove containers of killed test runs, and the tools and servers in .bin
	@containers=$$(docker ps -aq --filter label=org.redlock.test 2>/dev/null); \
	[ -z "$$containers" ] || docker rm -f $$containers
	rm -rf .bin

counts:
	@cd test && $(GO) build -o $(BIN)/counts ./internal/counts

# Optimising the linters takes longer than they run.
.bin/$(GOLANGCI_LINT):
	GOBIN=$(BIN) $(GO) install $(foreach tree,github.com honnef.co,-gcflags='$(tree)/...=-N -l -dwarf=false') \
		github.com/golangci/golangci-lint/v2/cmd/golangci-lint@v2.15.0
	mv $(BIN)/golangci-lint $@
