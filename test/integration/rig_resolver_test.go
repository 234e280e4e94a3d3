package integration

import (
	"context"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"golang.org/x/net/dns/dnsmessage"
)

// zone answers all DNS queries of this package, so that none leaves the process.
var zone dnsZone

type dnsZone struct {
	records sync.Map // *dnsRecord by host name
}

// dial implements [net.Resolver.Dial]. On a stream, each message follows its length.
// The connection has no deadlines, so the resolver does not give up on a record that stalls.
func (z *dnsZone) dial(context.Context, string, string) (net.Conn, error) {
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		var length uint16
		if binary.Read(server, binary.BigEndian, &length) != nil {
			return
		}
		data, _ := io.ReadAll(io.LimitReader(server, int64(length)))
		var m dnsmessage.Message
		if m.Unpack(data) != nil || len(m.Questions) != 1 {
			return
		}
		z.answer(&m)
		if data, err := m.Pack(); err == nil {
			server.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(data))), data...))
		}
	}()
	return tunnel{client}, nil
}

// answer turns a query into its response.
func (z *dnsZone) answer(m *dnsmessage.Message) {
	q := m.Questions[0]
	m.Response = true
	m.Authoritative = true
	found, ok := z.records.Load(strings.TrimSuffix(q.Name.String(), "."))
	if !ok {
		m.RCode = dnsmessage.RCodeNameError
		return
	}
	record := found.(*dnsRecord)
	if stall := record.stall.Load(); stall != nil {
		(*stall)()
	}
	if record.fails.Load() {
		m.RCode = dnsmessage.RCodeServerFailure
		return
	}
	for _, text := range record.next() {
		resource := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}}
		switch address := netip.MustParseAddr(text); {
		case q.Type == dnsmessage.TypeA && address.Is4():
			resource.Body = &dnsmessage.AResource{A: address.As4()}
		case q.Type == dnsmessage.TypeAAAA && address.Is6():
			resource.Body = &dnsmessage.AAAAResource{AAAA: address.As16()}
		default:
			continue
		}
		m.Answers = append(m.Answers, resource)
	}
	if len(m.Answers) > 0 {
		record.answers.Add(1)
	}
}

// A dnsRecord has the addresses of a host name.
type dnsRecord struct {
	addresses atomic.Pointer[[]string]
	stall     atomic.Pointer[func()] // is called before each answer
	shuffles  atomic.Bool            // each answer has a random order
	fails     atomic.Bool            // queries get SERVFAIL
	answers   atomic.Int64           // that have had an address
}

func (r *dnsRecord) set(addresses ...string) { r.addresses.Store(&addresses) }

// next returns the addresses in the order of the next answer.
func (r *dnsRecord) next() []string {
	addresses := slices.Clone(*r.addresses.Load())
	if r.shuffles.Load() {
		rand.Shuffle(len(addresses), reflect.Swapper(addresses))
	}
	return addresses
}

func (z *dnsZone) add(host string, addresses ...string) *dnsRecord {
	r := new(dnsRecord)
	r.set(addresses...)
	z.records.Store(host, r)
	return r
}
