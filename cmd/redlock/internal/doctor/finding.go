package doctor

import "strings"

// A Status is the result of a check.
type Status string

// The results of a check.
const (
	OK      Status = "ok"
	Unknown Status = "unknown" // the server withholds the information
	Warning Status = "warning"
	Failed  Status = "failed"
)

// A Finding is the result of one check.
type Finding struct {
	Node   string `json:"node"`
	Server string `json:"server,omitempty"` // the master, if the check concerns one
	Check  string `json:"check"`
	Status Status `json:"status"`
	Detail string `json:"detail"`
	Fix    string `json:"fix,omitempty"`
}

// Findings are ordered by node.
type Findings []Finding

// Count returns the number of findings with the given status.
func (all Findings) Count(status Status) (n int) {
	for _, f := range all {
		if f.Status == status {
			n++
		}
	}
	return n
}

// A verdict is a finding without its subject. The zero verdict means that there is nothing to report.
type verdict struct {
	status      Status
	detail, fix string
}

func ok(detail string) verdict { return verdict{status: OK, detail: detail} }

func (all *Findings) add(node, server, check string, v verdict) {
	if v == (verdict{}) {
		return
	}
	detail := strings.TrimPrefix(v.detail, "redlock: ")
	detail, _, _ = strings.Cut(detail, ", with args") // a server that does not know AUTH repeats the password
	*all = append(*all, Finding{Node: node, Server: server, Check: check, Status: v.status, Detail: detail, Fix: v.fix})
}
