// Package rig runs managers on in-memory nodes, in fake time, for tests of the public API.
//
// Most tests start with [Bubble], which gives them a [Rig]: a manager, its nodes, and methods that inject faults
// and make assertions.
//
//	rig.Bubble(t, 3, redlock.Config{}, func(t *testing.T, r *rig.Rig) {
//		lock := r.MustLock(r.Manager, "a")
//		r.RequireKeys("a", 3)
//		r.MustUnlock(lock)
//	})
//
// [OnBothTransports] also runs the test with go-redis clients. [OnClusters], [BehindSentinels] and [BehindAnAddress]
// set up the other deployments. A helper that only one package needs stays in the tests of that package.
package rig
