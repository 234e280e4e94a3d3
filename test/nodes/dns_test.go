package nodes

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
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

// A dnsRecord is the address of a host name.
type dnsRecord struct {
	address atomic.Pointer[netip.Addr]
	answers atomic.Int64 // that have had the address
}

func (r *dnsRecord) set(address string) { r.address.Store(new(netip.MustParseAddr(address))) }

func (z *dnsZone) add(host, address string) *dnsRecord {
	r := new(dnsRecord)
	r.set(address)
	z.records.Store(host, r)
	return r
}

// dial implements [net.Resolver.Dial]. On a stream, each message follows its length.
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
	return client, nil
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
	resource := dnsmessage.Resource{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class}}
	switch address := record.address.Load(); {
	case q.Type == dnsmessage.TypeA && address.Is4():
		resource.Body = &dnsmessage.AResource{A: address.As4()}
	case q.Type == dnsmessage.TypeAAAA && address.Is6():
		resource.Body = &dnsmessage.AAAAResource{AAAA: address.As16()}
	default:
		return
	}
	m.Answers = append(m.Answers, resource)
	record.answers.Add(1)
}
