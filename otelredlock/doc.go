// Package otelredlock instruments a [redlock.Manager] with OpenTelemetry metrics
// and traces.
//
//	hooks, err := otelredlock.Hooks()
//	...
//	m, err := redlock.New(cfg, redlock.WithHooks(hooks))
//
// Call [Hooks] once per process and pass the result to every Manager, including
// one that replaces a closed Manager. Separate hooks track nodes separately, so
// the status of a shared node would add up to 2.
//
// # Metrics
//
// Durations are histograms in seconds, with buckets from 0.1 ms to 60 s. The buckets
// of redlock.hold.duration extend to 4 hours.
//
//	redlock.acquire.duration   Lock, TryLock, Do and Resume: time to acquire, including waiting
//	redlock.wait.duration      acquisitions that had to wait
//	redlock.extend.duration    Extend and ExtendBy calls
//	redlock.renewal.duration   automatic renewals
//	redlock.release.duration   releases by Unlock, Do or Detach
//	redlock.hold.duration      time from acquisition to release, expiry or loss
//	redlock.lock.held          locks currently held
//	redlock.lock.losses        locks that expired or were lost before release
//	redlock.quorum.failures    acquisitions for which too many nodes had failed
//	redlock.node.status        1 for a node's current state, 0 for the other
//	redlock.node.transitions   times a node entered a state, including its first
//	redlock.node.rejections    reports that a node rejects commands
//
// A lock counts as held from its acquisition until it is released, expires or is
// lost. If Unlock finds that a quorum no longer stores the lock, that also counts
// as a loss.
//
// An acquisition counts as a quorum failure only if its [redlock.QuorumError] has
// so many failed nodes that no majority is left. A node has not failed merely
// because a caller gives up before its reply. With the default timeouts and
// frequent calls, a silent majority counts within about 6 seconds. A shorter silence
// may show only in the outcomes of the calls, such as no_quorum. A job whose context
// ends before it tries to acquire is not counted.
//
// Node metrics have the attribute redlock.node.name, the name used in errors and
// logs. The status and the transitions also have redlock.node.state, which is up or
// down. A node is up while it is connected and may vote, even if it rejects every
// write. A Manager reports rejections at most once a minute for each node. A node
// has no status before its first request and keeps its last status after the Manager
// is closed. Resource names are never metric attributes, because their cardinality
// is unbounded.
//
// All counters start at 0, so that Prometheus sees the first incident as an
// increase: those of a node at its first event, and the others in [Hooks]. Set a
// global provider before the Manager's first call. A later one misses the first
// state of each node, whose status can then be -1.
//
// A wait is recorded only when it ends, so a stuck holder does not show unless
// [redlock.WithMaxHold] ends its lock. The wait of an election's standby counts
// as an acquisition, and so raises the time to acquire.
//
// # Jobs
//
// [ObserveJob] adds four gauges for a job, whose name is in the attribute
// redlock.job.name. Times are in seconds.
//
//	redlock.job.last_success.timestamp   Unix time at which the last successful run ended
//	redlock.job.consecutive_failures     failed or interrupted runs since the last success
//	redlock.job.active                   1 while a run is in progress, and otherwise 0
//	redlock.job.max_age                  age of the last success beyond which the job is overdue
//
// The status comes from the nodes, so every process reports the runs of all
// processes. Aggregate these gauges with max, and not with sum. A run that is
// canceled repeatedly counts as one failure.
//
// By default, a meter provider merges the series of a metric beyond 2,000 into one,
// without an error. To observe that many jobs, raise its limit with
// [go.opentelemetry.io/otel/sdk/metric.WithCardinalityLimit].
//
// # Outcomes
//
// On metrics and spans, the attribute redlock.outcome records the result of a
// call, a renewal or a hold. The result of a vote takes precedence over a context
// error.
//
//	ok                                success
//	taken, already_held               the lock is already held
//	no_quorum                         too few nodes replied
//	expired, lost, released           the lock is no longer held
//	not_held                          Resume found no lock
//	deadline_exceeded, canceled       the context is done
//	closed                            the Manager was closed
//	config                            an option conflicts with the state of the nodes
//	_OTHER                            any other error
//
// Failures also set error.type to the same value. The outcomes ok, taken,
// already_held and released do not: contention is normal, and extending a lock
// that this process has released is harmless.
//
// # Spans
//
// A Client span named "redlock acquire", "redlock extend" or "redlock release"
// accompanies each measurement of the corresponding duration. It is created when
// the call completes, backdated to the start of the call, as a child of the span
// in the call's context. The attribute redlock.resource holds the resource name.
//
// A lock that expires, or that a renewal finds lost, is in the metrics but has no
// span, because no call has ended it. Nor does a later Unlock of it have one.
// Detach counts as a release, and its span has no parent.
//
// The span of a failed call has status Error, with the error message as its
// description.
//
// # Binary names
//
// OTLP requires UTF-8. The name of a resource, job or node, or an error message, that
// is not UTF-8 is recorded as a quoted Go string, such as "order:\xff".
//
// # Grafana and Prometheus
//
// In this package's directory, dashboard.json is a Grafana dashboard, and alerts.yml
// has alerting rules for Prometheus. Both need the names that the Prometheus exporter
// gives these metrics by default.
//
// Give the meter provider the exporter of [go.opentelemetry.io/otel/exporters/prometheus] as its reader, and
// serve promhttp.Handler. Give Grafana's data source the real scrape interval, or the panels with rates can be
// empty.
package otelredlock
