package grace

import (
	"bytes"
	"strconv"
	"strings"
	"time"
)

// Info is the text of a reply to INFO.
type Info []byte

// Field returns the value of a field, or "".
func (i Info) Field(name string) string {
	_, rest, _ := bytes.Cut(i, []byte("\n"+name+":"))
	value, _, _ := bytes.Cut(rest, []byte("\r"))
	return string(value)
}

// RunID returns the value for [Identity.RunID].
func (i Info) RunID() string { return i.Field("run_id") }

// Promotion returns the value for [Identity.Promotion].
func (i Info) Promotion() string { return strings.TrimLeft(i.Field("master_replid2"), "0") }

// A server is young while its uptime_in_seconds is below minUptime. That field counts the changes of the second on the
// server's clock, so it reaches 3 between two and three seconds after the start. A restarted master of a cluster
// refuses all keys for 2s, in which no holder can check its locks.
const (
	minUptime        = 3
	minClusterUptime = minUptime + 2
)

// YoungUntil returns the value for [Description.YoungUntil].
func (i Info) YoungUntil() time.Time { return i.whenUptimeReaches(minUptime) }

// whenUptimeReaches returns when the server has the given uptime, or zero if that is unknown.
func (i Info) whenUptimeReaches(seconds int) time.Time {
	uptime, err := strconv.ParseUint(i.Field("uptime_in_seconds"), 10, 31)
	if err != nil {
		return time.Time{}
	}
	micros, _ := strconv.ParseInt(i.Field("server_time_usec"), 10, 64) // 0 before Redis 6.2
	intoSecond := time.Duration(max(micros, 0)%1e6) * time.Microsecond
	return time.Now().Add(time.Duration(seconds-int(uptime))*time.Second - intoSecond)
}
