// Package fencing shows the other half of a fencing token: the resource that rejects a stale
// holder. Each Example acquires a lock and lets it expire, as in a long GC pause. Then the next
// holder writes, and the first one tries to.
//
// The tests start their own servers. On Debian, "make test-all" downloads Redis and
// PostgreSQL if they are not installed. The S3 server is built from source.
package fencing
