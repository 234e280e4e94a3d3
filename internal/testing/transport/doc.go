// Package transport tests how a manager reaches its servers: over its own connections, through the application's
// go-redis clients, and in a cluster.
//
// The code under test is mostly in internal/link and the packages below it. The tests use only the public API, with
// the in-memory nodes of package rig, so they show what a caller sees when a connection, a login or a server fails.
//
// The tests of Sentinel are in package redlock, beside its resolver. What only a real server can show is in
// test/integration.
package transport
