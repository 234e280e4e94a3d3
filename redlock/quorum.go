package redlock

// vote is one node's answer.
type vote uint8

const (
	pending vote = iota
	granted      // yes: taken for us, extended, deleted, there
	refused      // no: a foreign key, no key, not ours
	failed       // no usable answer: its error says why
)

// tally counts the votes on one question. It does no I/O.
type tally struct {
	total           int // nodes configured, whatever their state
	yes, no, failed int
}

// majority is the quorum of total nodes.
func majority(total int) int { return total/2 + 1 }

func (t *tally) add(v vote) {
	switch v {
	case granted:
		t.yes++
	case refused:
		t.no++
	case failed:
		t.failed++
	}
}

func (t tally) missing() int { return t.total - t.yes - t.no - t.failed }

// verdict is what the votes have decided.
type verdict uint8

const (
	undecided verdict = iota
	won               // a majority said yes
	beaten            // no majority can say yes, and no missing answer could have changed that
	noQuorum          // no majority can say yes any more; a node that failed could have turned it
)

// verdict is decided as soon as no vote that is still open can change it.
func (t tally) verdict() verdict {
	need := majority(t.total)
	switch {
	case t.yes >= need:
		return won
	case t.yes+t.failed+t.missing() < need:
		return beaten
	case t.yes+t.missing() < need && t.yes+t.failed >= need:
		return noQuorum
	}
	return undecided
}

// voted reports whether a majority of the nodes said yes or no. Where they did,
// and nobody has won, somebody else has what is missing.
func (t tally) voted() bool { return t.yes+t.no >= majority(t.total) }

// What a caller may wait for.

// decided is enough for a verdict.
func decided(t tally) bool { return t.verdict() != undecided }

// judged is enough for a verdict, and to know whether a majority voted.
func judged(t tally) bool {
	return decided(t) && (t.verdict() != noQuorum || t.voted() || t.yes+t.no+t.missing() < majority(t.total))
}

// complete is every node's vote.
func complete(t tally) bool { return t.missing() == 0 }
