// Package simulation tests the guarantees of locks under random workloads and faults.
//
// A simulation runs several managers on in-memory nodes, in fake time. A seed selects what the processes do and
// what goes wrong, and check_test.go lists the properties that must hold throughout. TestSimulation, in
// simulation_test.go, is the general case. The other tests concentrate on the grace period, the queue of waiters
// and repair.
//
// By default, each test runs a few fixed seeds. make simulate runs random ones, as does this command:
//
//	go -C internal/testing/simulation test -sim.seed 0 -sim.duration 1m
//
// A seed does not fix the order of goroutines, so a failure may take several runs to reproduce. To replay one:
//
//	go -C internal/testing/simulation test -run 'TestSimulation$' -count 50 -sim.trace -sim.seeds 1 -sim.seed 7
package simulation
