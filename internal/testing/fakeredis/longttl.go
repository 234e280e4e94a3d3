package fakeredis

import (
	"math"
	"slices"
	"strconv"
	"time"

	"github.com/alicebob/miniredis/v2"
	"github.com/alicebob/miniredis/v2/server"
)

// miniredis parses and reports the milliseconds of a TTL as an int. With 32 bits, that is less than 25 days, and
// a job's mark can last longer. The workaround runs on every system, so that ordinary test runs cover it.
const maxMillis = math.MaxInt32

// dispatch passes a command to miniredis. It replaces a long TTL with a stand-in, and then corrects the key's TTL.
func (n *Node) dispatch(peer *server.Peer, command []string) {
	i, millis := findTTL(command)
	if millis <= maxMillis {
		n.commands.Dispatch(peer, command)
		return
	}
	db, key := n.selectedDB(), command[1]
	standIn := maxMillis * time.Millisecond
	if db.TTL(key) == standIn { // only a command that succeeds may leave it
		standIn -= time.Millisecond
	}
	sent := command[i]
	command[i] = strconv.FormatInt(standIn.Milliseconds(), 10)
	n.commands.Dispatch(peer, command)
	command[i] = sent // the log of commands shares the slice
	if db.TTL(key) == standIn {
		db.SetTTL(key, time.Duration(millis)*time.Millisecond)
	}
}

// findTTL returns the index and the value of the TTL in a SET or PEXPIRE of the library, or else zeros.
func findTTL(command []string) (index int, millis int64) {
	switch {
	case len(command) > 2 && command[0] == "PEXPIRE":
		index = 2
	case len(command) > 4 && command[0] == "SET":
		if px := slices.Index(command[3:len(command)-1], "PX"); px >= 0 {
			index = 3 + px + 1
		}
	}
	if index > 0 {
		millis, _ = strconv.ParseInt(command[index], 10, 64)
	}
	return index, millis
}

// correctPTTL returns miniredis's reply to a script's PTTL, or the key's TTL if that is too long for it.
func (n *Node) correctPTTL(key string, reply any) any {
	if millis := n.selectedDB().TTL(key).Milliseconds(); millis > maxMillis {
		return millis
	}
	return reply
}

// selectedDB returns the database of the command in progress.
func (n *Node) selectedDB() *miniredis.RedisDB {
	if n.current == nil {
		return n.store.DB(0)
	}
	return n.store.DB(n.current.db)
}
