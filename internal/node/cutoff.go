package node

import (
	"log/slog"

	"github.com/redlock-go/redlock/internal/link"
)

// noteCutOffLocked records whether the node's master may be cut off, and logs when that begins. No lock ends for
// that, because one slow write silences all replicas too.
func (n *Node) noteCutOffLocked(cutOff bool) {
	if cutOff && !n.cutOff {
		n.cfg.Log(slog.LevelWarn, "redlock: node neither grants nor renews locks", "error", link.ErrCutOff)
	}
	n.cutOff = cutOff
}

// EndCutOff lets a master vote again that has dropped its silent replicas.
func (n *Node) EndCutOff() {
	n.mu.Lock()
	defer n.mu.UnlockAndRun()
	n.cutOff = false
}
