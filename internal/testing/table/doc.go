// Package table tests locks, readers and the recipes on every deployment, through every routine event.
//
// Regressions appear where a feature meets a deployment and an event that nobody has tried together.
// A cell of the table is one such combination. It runs in fake time, through the public API and with
// default settings, and all cells are checked by the same rules. Fencing tokens, caller-chosen tokens and the
// restart guard need rules of their own, which package simulation has.
//
//	workloads_test.go    what the callers do, and in how many processes
//	deployments_test.go  the servers, how the managers reach them, and the ACL
//	events_test.go       what happens to the servers
//	usages_test.go       how long the jobs are, and the deadlines and timeouts
//	guarantees_test.go   what must hold in every run, and the four set-ups that are only best effort
//	rules_test.go        what must hold in most runs; rules_time_test.go has the checks about time
//	exceptions_test.go   the known limits, for which some cells usually break one of those rules
//
// Each of these files begins with a list, and a new case is one more entry in it. verdict_test.go decides
// whether a cell that has broken a rule fails, or is only an outlier.
//
// By default, TestTable runs a fixed selection of the cells, or with the race detector an eighth of that. It has
// every pair of entries, except that short jobs and hundreds of callers get only a few cells.
// With -table.all, it runs all. To run some, give a pattern for each
// part of their name:
//
//	go -C internal/testing/table test -table.all -run 'TestTable/readers/./cluster/client/./migration'
//
// # Failures and outliers
//
// A guarantee, such as mutual exclusion, must hold in every run. The other rules say what is typical. A cell
// that breaks one of those runs with four more seeds, and fails if at least three of them break the same rule.
// Otherwise the cell is an outlier. No other test of the project runs a case again.
//
// There are four set-ups in which the manual warns that a lock can be lost, such as a rolling restart without
// data or guard. In those, a lost lock does not fail the cell at once, but is judged over the five seeds too.
// So is a second holder, unless the grace period rules it out: a restart or the failover of a
// master that has stopped accepting writes never gives one.
//
// If a cell fails, replay it and fix the cause. Add an exception only for a known limit that its cells usually
// meet, and never for a guarantee. There can be at most 15.
//
// An outlier needs no action: no exception, no sentence in the manual and no change to the library. The whole
// table fails only if it has more than 30 outliers, and the selection if it has more than 3. Then look for
// what they have in common. The replay of an outlier usually passes, so read what it prints.
package table
