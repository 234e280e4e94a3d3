package main

import (
	"cmp"
	"fmt"
	"io"
	"time"

	"github.com/redlock-go/redlock/redlock"
)

const (
	stateHeld    = "held"
	stateFree    = "free"
	stateUnknown = "unknown"
	stateMark    = "mark"
)

// A lockView is the printable form of a [redlock.State]. It contains no complete token.
type lockView struct {
	Name   string     `json:"name"`
	State  string     `json:"state"`
	Holder *holder    `json:"holder,omitempty"`
	Shared *readers   `json:"shared,omitempty"`
	Nodes  []nodeView `json:"nodes"`

	Waiting int      `json:"waiting,omitempty"`
	Waiters []string `json:"waiters,omitempty"` // the owners of the first, in order
}

type nodeView struct {
	Node   string  `json:"node"`
	Holder *holder `json:"holder,omitempty"`
	Shared bool    `json:"shared,omitempty"`
	Error  string  `json:"error,omitempty"`
}

type holder struct {
	Owner       string `json:"owner"`
	TokenPrefix string `json:"token_prefix"`
	RemainingMS int64  `json:"remaining_ms"` // -1 if the lock does not expire
	Fence       uint64 `json:"fence,omitempty,string"`
}

// readers are the holders of a shared lock.
type readers struct {
	Count       int      `json:"readers"`
	Owners      []string `json:"owners,omitempty"` // of very many, only some
	RemainingMS int64    `json:"remaining_ms"`     // of the last
}

// newReaders returns nil unless the lock is shared.
func newReaders(shared bool, count int, owners []string, remaining time.Duration) *readers {
	if !shared {
		return nil
	}
	return &readers{Count: count, Owners: owners, RemainingMS: remaining.Milliseconds()}
}

func (r *readers) String() string {
	switch r.Count {
	case 0: // the user may lack the permission to list them
		return "readers"
	case 1:
		return "1 reader"
	}
	return fmt.Sprint(r.Count, " readers")
}

func newLockView(s redlock.State) lockView {
	v := lockView{Name: s.Resource, State: stateFree, Holder: newHolder(s.Owner, s.Token, s.Remaining)}
	v.Shared = newReaders(s.Shared, s.Reading, s.Readers, s.Remaining)
	v.Waiting = s.Waiting
	v.Waiters = s.Waiters
	if s.Locked {
		v.State = stateHeld
	}
	if v.Holder != nil {
		v.Holder.Fence = s.Fence
	}
	for _, n := range s.Nodes {
		node := nodeView{Node: n.Node, Shared: n.Shared, Holder: newHolder(n.Owner, n.Token, n.Remaining)}
		if n.Err != nil {
			node.Error = n.Err.Error()
		}
		v.Nodes = append(v.Nodes, node)
	}
	return v
}

// newHolder returns nil if there is no token.
func newHolder(owner, token string, remaining time.Duration) *holder {
	if token == "" {
		return nil
	}
	h := &holder{Owner: owner, TokenPrefix: shownPrefix(token), RemainingMS: remaining.Milliseconds()}
	if remaining < 0 {
		h.RemainingMS = -1
	}
	return h
}

func (h *holder) String() string {
	details := "no expiry"
	if h.RemainingMS >= 0 {
		details = fmt.Sprint("expires in ", time.Duration(h.RemainingMS)*time.Millisecond)
	}
	if h.Fence != 0 {
		details += fmt.Sprint(", fence ", h.Fence)
	}
	owner := cmp.Or(h.Owner, "an unknown owner")
	return fmt.Sprintf("%s (token %s..., %s)", printable(owner), printable(h.TokenPrefix), details)
}

func (v lockView) summary() string {
	switch {
	case v.State == stateUnknown:
		return fmt.Sprintf("the state of %q is unknown", v.Name)
	case v.State == stateFree:
		return fmt.Sprintf("%q is free", v.Name)
	case v.Shared != nil:
		left := time.Duration(v.Shared.RemainingMS) * time.Millisecond
		return fmt.Sprintf("%q is held by %v (the last expires in %v)", v.Name, v.Shared, left)
	case v.Holder == nil:
		return fmt.Sprintf("%q is held, but no holder has a majority", v.Name)
	}
	return fmt.Sprintf("%q is held by %v", v.Name, v.Holder)
}

func (v lockView) writeText(w io.Writer) {
	fmt.Fprintln(w, v.summary())
	for _, n := range v.Nodes {
		text := stateFree
		switch {
		case n.Error != "":
			text = "error: " + printable(n.Error)
		case n.Shared:
			text = "readers"
		case n.Holder != nil:
			text = n.Holder.String()
		}
		fmt.Fprintf(w, "  %s\t%s\n", n.Node, text)
	}
	if v.Shared != nil && v.Shared.Count > 0 {
		fmt.Fprintf(w, "%d reading:\n", v.Shared.Count)
		writeOwners(w, v.Shared.Owners, v.Shared.Count)
	}
	switch {
	case v.Waiting > 0 && v.State == stateFree:
		fmt.Fprintf(w, "%d waiting; if this is a semaphore, its permits are %q and so on:\n", v.Waiting, v.Name+":0")
	case v.Waiting > 0:
		fmt.Fprintf(w, "%d waiting:\n", v.Waiting)
	}
	writeOwners(w, v.Waiters, v.Waiting)
}

// writeOwners prints the first owners of a list with the given length.
func writeOwners(w io.Writer, owners []string, total int) {
	for i, owner := range owners {
		fmt.Fprintf(w, "  %d. %s\n", i+1, printable(owner))
	}
	if more := total - len(owners); more > 0 {
		fmt.Fprintf(w, "  and %d more\n", more)
	}
}
