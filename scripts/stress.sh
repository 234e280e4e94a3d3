#!/usr/bin/env bash
# Repeats each top-level test, Example and fuzz target in processes of its own, to find those that fail by chance.
#
#   scripts/stress.sh PATTERN RUNS SECONDS MODULE...
#
# It selects the names that match the extended regular expression PATTERN, and repeats each for RUNS runs or
# SECONDS seconds, whichever ends first. A run that has started gets ten more minutes before it fails. It exits with
# 0 only if every run has passed, and none was skipped.
#
# make stress passes STRESS, STRESS_RUNS and STRESS_SECONDS as the first three arguments. To check the fix of a rare
# failure, use STRESS_RUNS=3000 STRESS_SECONDS=300. GOFLAGS=-race adds the race detector. A test in the module test
# needs make servers first. Without STRESS, the target repeats all tests of make unit, which takes more than an hour
# on two cores. It prints the output of each failed run, and how many have failed.
#
# Works with bash 3.2.
set -euo pipefail
unset CDPATH
cd "$(dirname "$0")/.."

GO=${GO:-go}
export pattern=$1 max_runs=$2 max_seconds=$3
shift 3

fail() {
	echo "scripts/stress.sh: $*" >&2
	exit 1
}

for limit in "$max_runs" "$max_seconds"; do
	[[ $limit =~ ^[1-9][0-9]*$ ]] || fail "the runs and the seconds must be positive integers, got \"$limit\""
done
grep -E -e "$pattern" </dev/null || (($? == 1)) || fail "\"$pattern\" is not a regular expression"

scratch=$(mktemp -d)
export scratch
trap 'rm -rf "$scratch"' EXIT

selected() {
	grep -E '^(Test|Example|Fuzz)' | grep -E -e "$pattern"
}

# compile builds the packages of a module that declare a selected name, and adds their tests to the list.
compile() {
	local module=$1 GOWORK=off directories directory binary name
	[ ! -e "$module/go.work" ] || GOWORK=auto
	export GOWORK
	directories=$("$GO" -C "$module" list -tags full -f '{{if or .TestGoFiles .XTestGoFiles}}{{.Dir}}{{end}}' ./...)
	while read -r directory; do
		[ -n "$directory" ] || continue
		sed -n 's/^func \([[:alnum:]_]*\)(.*/\1/p' "$directory"/*_test.go | selected >/dev/null || continue
		binary=$(mktemp -d "$scratch/XXXXXX")/test
		"$GO" -C "$directory" test -c -tags full -vet=off -o "$binary"
		(cd "$directory" && "$binary" -test.list .) >"$binary.names" ||
			fail "cannot list the tests of $directory: $(cat "$binary.names")"
		for name in $(selected <"$binary.names"); do
			printf '%s\0' "$directory" "$binary" "$name" >>"$scratch/tests"
		done
	done <<<"$directories"
}

# tally reads the verbose output of a process that has run the test NAME and exited with STATUS. It prints how many runs
# passed, were skipped and failed, and writes the output of the latter two to REPORT. A crash counts as one failed run.
# The patterns have no ^, because a test's own output may lack its last newline.
tally() {
	awk -v name="$1" -v status="$2" -v report="$3" '
		function conclude() {
			if (!succeeded) failed++
			else if (skips) skipped++
			else passed++
			if (!succeeded || skips) printf "%s", output >report
			output = ""
			succeeded = skips = 0
		}
		BEGIN { printf "" >report }
		$0 ~ "=== RUN +" name "$" { if (started++) conclude() }
		$0 ~ "--- (PASS|SKIP): " name " " { succeeded = 1 }
		/--- SKIP: / { skips = 1 }
		!/^(=== | +--- PASS: |PASS$|FAIL$)/ { output = output $0 "\n" }
		END {
			if (status != 0 && !failed) succeeded = 0
			conclude()
			print passed + 0, skipped + 0, failed + 0
		}'
}

# repeat runs one test in batches that double while time remains, because a process for each run would take longer
# than most tests. The testing package ignores the count for an Example.
repeat() {
	local directory=$1 binary=$2 name=$3
	local log=$binary.$name runs=0 skips=0 failures=0 batch=1 verdict=pass status passed skipped failed affordable
	cd "$directory"
	SECONDS=0
	while ((runs < max_runs && SECONDS < max_seconds && skips == 0)); do
		status=0
		"$binary" -test.v -test.paniconexit0 -test.run "^$name\$" -test.count "$batch" \
			-test.timeout "$((max_seconds + 600))s" >"$log" 2>&1 </dev/null || status=$?
		read -r passed skipped failed < <(tally "$name" "$status" "$log.report" <"$log") || exit 255 # stops xargs
		cat "$log.report"
		runs=$((runs + passed + skipped + failed))
		skips=$((skips + skipped))
		failures=$((failures + failed))

		affordable=$((runs * (max_seconds - SECONDS) / (SECONDS + 1) + 1))
		batch=$((runs < affordable ? runs : affordable))
		batch=$((batch < max_runs - runs ? batch : max_runs - runs))
	done
	rm "$log"
	((skips == 0)) || verdict=SKIP
	((failures == 0)) || verdict=FAIL
	echo "$verdict ${directory#"$OLDPWD"/} $name: $failures of $runs runs failed, in $SECONDS s" | tee -a "$scratch/results"
}

for module in "$@"; do
	compile "$module"
done
[ -s "$scratch/tests" ] || fail "no top-level test, or Example with an output, matches \"$pattern\""

export -f repeat tally
xargs -0 -n 3 -P "$(getconf _NPROCESSORS_ONLN 2>/dev/null || nproc)" bash -ec 'repeat "$@"' repeat <"$scratch/tests"

echo
grep -v '^pass' "$scratch/results" || true
awk '{ tests[$1]++ }
	END {
		printf "%d passed, %d failed, %d skipped\n", tests["pass"], tests["FAIL"], tests["SKIP"]
		exit tests["pass"] < NR
	}' "$scratch/results"
