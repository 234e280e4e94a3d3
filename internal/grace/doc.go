// Package grace decides whether a server is new, and how long its grace period lasts. A server that has just started,
// or that replaces another, may lack the keys of valid locks. It is sent no acquire for a moment, in which their
// holders learn of the loss.
//
// [Servers] has the rules for the successive servers of a node, and [Masters] those for the masters of a cluster. The
// package does no I/O: the transports decide when to ask a server for its [Info].
package grace
