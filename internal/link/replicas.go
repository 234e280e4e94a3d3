package link

import (
	"fmt"
	"strconv"
)

// WaitCommand returns the WAIT that confirms the earlier writes on its connection.
func (cfg *Config) WaitCommand() []string {
	timeout := max(cfg.ReplicaTimeout.Milliseconds(), 1) // 0 would block forever
	return []string{"WAIT", strconv.Itoa(cfg.Replicas), strconv.FormatInt(timeout, 10)}
}

// WaitError returns nil if a reply to WAIT confirms the writes before it.
func (cfg *Config) WaitError(r *Reply) error {
	switch {
	case r.Kind == KindError:
		return fmt.Errorf("WAIT: %w", r.Error())
	case r.Kind != KindInteger:
		return ErrProtocol
	case r.N < int64(cfg.Replicas):
		return fmt.Errorf("the replicas did not acknowledge the write in time (%d of %d)", r.N, cfg.Replicas)
	}
	return nil
}
