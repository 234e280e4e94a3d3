package redlock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/redlock-go/redlock/internal/link"
	"github.com/redlock-go/redlock/internal/link/direct"
	"github.com/redlock-go/redlock/internal/settings"
	"github.com/redlock-go/redlock/internal/vote"
)

const (
	sentinelStraggler  = 100 * time.Millisecond // for the other Sentinels once one has replied
	sentinelPoll       = time.Second
	maxSentinelRedials = 3 // as many as a transport makes without a delay

	// sentinelMemory is how long a report outranks older epochs behind a single address, beyond the time that a dial
	// of its master can take. It lasts for ten probes of Sentinels that reply, of which one usually meets that
	// Sentinel again.
	sentinelMemory = 8 * time.Second
)

// A sentinelResolver discovers the master of one node. It implements [link.Resolver].
//
// Sentinels can disagree: one that is partitioned keeps reporting the master that a failover has
// replaced. The report with the highest configuration epoch wins, as in Sentinel itself, and among
// equals the most frequent one.
//
// Behind a single address, the resolver keeps its Sentinel while it has a master, and otherwise connects to
// the address again. In that search, it ignores a Sentinel with an older epoch until none has reported the
// newer one for ConnectTimeout plus sentinelMemory. That does not protect a new manager, or one whose Sentinel
// has disconnected.
type sentinelResolver struct {
	master    string
	field     string        // the node's path in the configuration
	timeout   time.Duration // for the first reply, and for connecting to the master
	addresses []string
	sentinels []*direct.Sentinel

	mu        sync.Mutex    // guards the fields below
	last      direct.Master // the last accepted report
	lastAt    time.Time     // zero until there is one, which shows that the name is right
	redials   int           // see mayAskAnother
	hadMaster bool          // the node has been connected
	searching bool          // it has lost its master since, and tries the Sentinels behind a single address
}

// A sentinelReport is one Sentinel's reply.
type sentinelReport struct {
	direct.Master
	err      error
	sentinel int
}

func newSentinelResolver(cfg *settings.Node, field string) *sentinelResolver {
	s := &sentinelResolver{master: cfg.Master, field: field, timeout: cfg.ConnectTimeout, addresses: cfg.Sentinels}
	for _, address := range cfg.Sentinels {
		s.sentinels = append(s.sentinels, direct.NewSentinel(link.Config{
			Network: "tcp", Address: address, Dialer: cfg.Dialer, TLS: cfg.SentinelTLSFor,
			Credentials: func(context.Context) (string, string, error) {
				return cfg.SentinelUsername, cfg.SentinelPassword, nil
			},
			UserOnly:       cfg.SentinelUsername != "" && cfg.SentinelPassword == "",
			ConnectTimeout: cfg.ConnectTimeout, ReplyTimeout: 750 * time.Millisecond,
		}))
	}
	return s
}

// Resolve returns the master's address.
func (s *sentinelResolver) Resolve(ctx context.Context) (string, error) {
	reports := s.lookup(ctx)
	for s.mayAskAnother(reports) {
		s.sentinels[0].Reconnect()
		reports = s.lookup(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	master := s.chooseLocked(reports)
	if master.Address == "" {
		return "", s.newErrorLocked(reports)
	}
	master.PromotedAt = earliestPromotion(master, reports)
	s.last = master
	s.lastAt = time.Now()
	return master.Address, nil
}

// PromotedAt returns an upper bound on the time of the promotion of the master that Resolve has last returned. It is
// recent also if all Sentinels have just been restarted or reset.
func (s *sentinelResolver) PromotedAt() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.last.PromotedAt
}

// earliestPromotion returns the earliest time among the reports of master's address and epoch. Each is an upper bound,
// and is far too late if its Sentinel leads a failover, has restarted or was reset.
func earliestPromotion(master direct.Master, reports []sentinelReport) time.Time {
	earliest := master.PromotedAt
	for _, r := range reports {
		agrees := r.err == nil && r.Address == master.Address && r.Epoch == master.Epoch
		if agrees && r.PromotedAt.Before(earliest) {
			earliest = r.PromotedAt
		}
	}
	return earliest
}

// mayAskAnother reports whether a name that has never worked gets another connection to a single address before
// it counts as wrong, which ends an election or a command. It counts these connections.
func (s *sentinelResolver) mayAskAnother(reports []sentinelReport) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	unknown := len(reports) == 1 && errors.Is(reports[0].err, direct.ErrUnknownMaster) && s.lastAt.IsZero()
	if !unknown || s.redials == maxSentinelRedials {
		return false
	}
	s.redials++
	return true
}

// Watch returns an error once the master is no longer at address. It polls the Sentinels, and
// also queries them whenever one announces a failover.
func (s *sentinelResolver) Watch(ctx context.Context, address string) error {
	s.mu.Lock()
	s.hadMaster = true
	s.searching = false
	s.mu.Unlock()
	failover := make(chan struct{}, 1)
	for _, sentinel := range s.sentinels {
		stop := sentinel.NotifyFailover(failover)
		defer stop()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-failover:
		case <-time.After(sentinelPoll):
		}
		if current, err := s.Resolve(ctx); err == nil && current != address {
			return fmt.Errorf("the Sentinels report a new master, %s", current)
		}
	}
}

// NoMaster replaces the connection to a single address, behind which another Sentinel may know better. While
// there is a master, the connection stays: every process would otherwise meet a stale Sentinel sooner or later.
func (s *sentinelResolver) NoMaster() {
	if len(s.sentinels) == 1 {
		s.mu.Lock()
		s.searching = s.hadMaster
		s.mu.Unlock()
		s.sentinels[0].Reconnect()
	}
}

func (s *sentinelResolver) Close() {
	for _, sentinel := range s.sentinels {
		sentinel.Close()
	}
}

// lookup queries all Sentinels concurrently, and returns one report for each.
func (s *sentinelResolver) lookup(ctx context.Context) []sentinelReport {
	ctx, cancel := context.WithTimeout(ctx, s.timeout)
	defer cancel()
	arrived := make(chan sentinelReport, len(s.sentinels))
	reports := make([]sentinelReport, len(s.sentinels))
	for i, sentinel := range s.sentinels {
		reports[i].err = errors.New("did not reply in time")
		sentinel.Lookup(s.master, func(master direct.Master, err error) { arrived <- sentinelReport{master, err, i} })
	}
	for range s.sentinels {
		select {
		case report := <-arrived:
			reports[report.sentinel] = report
			if report.err == nil {
				time.AfterFunc(sentinelStraggler, cancel)
			}
		case <-ctx.Done():
		}
	}
	return reports
}

// chooseLocked returns the master to use, or the zero value. Ties go to the Sentinel that is listed first.
func (s *sentinelResolver) chooseLocked(reports []sentinelReport) (best direct.Master) {
	support := make(map[string]int)
	for _, r := range reports {
		if r.err == nil {
			support[r.Address]++
		}
	}
	for _, r := range reports {
		better := cmp.Or(cmp.Compare(r.Epoch, best.Epoch), cmp.Compare(support[r.Address], support[best.Address])) > 0
		if r.err == nil && better {
			best = r.Master
		}
	}
	// An older epoch is stale, unless a majority reports it because the master was reconfigured.
	reconfigured := support[best.Address] >= vote.Majority(len(reports)) && !s.contradictedLocked(best)
	if best.Epoch < s.last.Epoch && !reconfigured {
		return direct.Master{}
	}
	return best
}

// contradictedLocked reports whether, in a search, another Sentinel has recently reported another master. One
// Sentinel is then no majority, because the search would end at a stale one, whose master replies.
func (s *sentinelResolver) contradictedLocked(report direct.Master) bool {
	sameSentinel := report.SentinelRunID != "" && report.SentinelRunID == s.last.SentinelRunID
	recent := time.Since(s.lastAt)-sentinelMemory < s.timeout // their sum could overflow
	return s.searching && report.Address != s.last.Address && !sameSentinel && recent
}

// newErrorLocked says why each Sentinel's report is unusable. It is a *ConfigError if a setting is the cause.
func (s *sentinelResolver) newErrorLocked(reports []sentinelReport) error {
	setting := ""
	reasons := make([]string, len(reports))
	for i, r := range reports {
		if r.err == nil {
			r.err = fmt.Errorf("reports %s, the master before a failover", r.Address)
		}
		forgotten := errors.Is(r.err, direct.ErrUnknownMaster) && !s.lastAt.IsZero() // as after a restart without data
		if fault, ok := errors.AsType[*link.Fault](r.err); ok && !forgotten && setting == "" {
			setting = cmp.Or(fault.Setting, "sentinels")
		}
		reasons[i] = s.addresses[i] + " " + strings.ReplaceAll(r.err.Error(), link.EnableTLS, link.EnableSentinelTLS)
	}
	msg := fmt.Sprintf("no Sentinel reports the master %q: %s", s.master, strings.Join(reasons, "; "))
	if setting == "" {
		return errors.New(msg)
	}
	if slices.Contains([]string{"username", "password", "tls"}, setting) {
		setting = "sentinel_" + setting
	}
	return &ConfigError{Field: s.field + "." + setting, Msg: msg}
}
