// Package fencing shows the other half of a fencing token: the resource that rejects a stale
// holder. Each Example acquires a lock and lets it expire, as in a long GC pause. Then the next
// holder uses the resource, and the first one tries to write.
//
// The examples for PostgreSQL also fence reads. The others cover only writes that depend on no read. To read, change
// and write there, the read must store its token too, as readReport does. On S3, it must rewrite the body for that.
//
// The tests start their own servers. On Debian, "make test-all" downloads Redis and
// PostgreSQL if they are not installed. The S3 server is built from source.
package fencing
