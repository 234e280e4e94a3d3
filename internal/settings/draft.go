package settings

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/netip"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/redis/go-redis/v9"
)

// draft is a Node that is being read, from a mapping or from a URI. Both come
// down to the same settings, which newDraft lists.
type draft struct {
	Node
	table

	certReqs, caCerts, certFile, keyFile string // of TLS
	skipVerify                           bool
	minSize, maxSize                     int
}

func newDraft(at string) *draft {
	d := new(draft)
	d.table = table{at: at, given: make(map[any]string), places: map[string]any{
		"host": &d.Host, "port": &d.Port, "socket": &d.Socket, "db": &d.DB, "replicas": &d.Replicas,
		"username": &d.Username, "password": &d.Password, "client_name": &d.ClientName, "timeout": &d.ConnectTimeout,
		"tls": &d.TLS, "ssl": &d.TLS, "ssl_cert_reqs": &d.certReqs, "ssl_ca_certs": &d.caCerts,
		"ssl_certfile": &d.certFile, "ssl_keyfile": &d.keyFile, "skip_verify": &d.skipVerify,
		"tls_server_name": &d.ServerName, "ssl_server_name": &d.ServerName,
		"sentinels": &d.Sentinels, "master": &d.Master, "sentinel_tls": &d.SentinelTLS,
		"sentinel_username": &d.SentinelUsername, "sentinel_password": &d.SentinelPassword,

		// Without effect here. They are checked, so that a file that serves
		// other clients too can be used, and a mistake in it is still found.
		"encoding": new(string), "minsize": &d.minSize, "maxsize": &d.maxSize,
	}}
	return d
}

// check finds what can be wrong with a node before it is used. It reads the files of
// TLS, and writes out the ports that were left out.
func (d *draft) check() (Node, error) {
	d.want(d.maxSize == 0 || d.minSize <= d.maxSize, "minsize", "maxsize at most, got more")
	d.loadTLS()
	for _, word := range []*string{
		&d.Host, &d.Socket, &d.Username, &d.ClientName, &d.ServerName, &d.Master, &d.SentinelUsername,
	} {
		*word = tidy(*word)
	}
	// A secret that was read from a file ends with a line break.
	d.Password, d.SentinelPassword = strings.TrimRight(d.Password, "\r\n"), strings.TrimRight(d.SentinelPassword, "\r\n")
	host, port, err := splitHostPort(d.Host)
	number, notNumber := strconv.Atoi(cmp.Or(port, "0"))
	if err == nil && notNumber == nil && (number == 0 || d.Port == 0) {
		d.Host, d.Port = host, cmp.Or(number, d.Port)
	}
	switch {
	case d.Port != 0 && d.Host+d.Socket == "" && d.Sentinels == nil:
		d.Host = "localhost"
	case d.Host == "" || len(d.given) == 0: // a Node of Go code, where nothing is given by name, keeps its Port
	case d.given[&d.Master] != "" && d.Sentinels == nil: // also a blank one, which is an error
		d.Sentinels = []string{joinPort(d.Host, cmp.Or(d.Port, sentinelPort))}
		d.Host, d.Port = "", 0
	default:
		d.Port = cmp.Or(d.Port, redisPort)
	}
	d.Sentinels = slices.Clone(d.Sentinels)
	for i, address := range d.Sentinels {
		host, port, _ := splitHostPort(tidy(address))
		port = cmp.Or(port, strconv.Itoa(sentinelPort))
		number, err := strconv.ParseUint(port, 10, 16)
		d.want(err == nil && number > 0 && isHost(host), AtIndex("sentinels", i),
			"host:port, an IPv6 host in brackets, got other text")
		d.Sentinels[i] = net.JoinHostPort(host, port)
	}
	d.checkServer()
	if d.err != nil {
		return Node{}, d.err
	}
	return d.Node, nil
}

// checkServer wants one of a client, a host, a socket and Sentinels, and what goes with it.
func (d *draft) checkServer() {
	client, rest := reflect.ValueOf(d.Client), d.Node
	rest.Client = nil
	_, sharded := d.Client.(interface { // what embeds a Cluster or Ring client is one too
		ForEachShard(ctx context.Context, fn func(ctx context.Context, client *redis.Client) error) error
	})
	_, pipeliner := d.Client.(*redis.AutoPipeliner)
	d.want(client.Kind() != reflect.Pointer || !client.IsNil(), "", "a client, got a nil client")
	d.want(!sharded, "", "a client of one server, got a Cluster or Ring client, "+
		"which spreads keys over servers of its own choice: a node is one server")
	d.want(!pipeliner, "", "the client itself, got an AutoPipeliner, which hides its server")
	d.want(d.Client == nil || reflect.ValueOf(rest).IsZero(), "",
		"no other settings beside a client, got one: a client brings its own")

	const noSentinels = "the addresses of Sentinels (sentinels) beside it, got none"
	host, socket, sentinels := d.Host != "" || d.Port != 0, d.Socket != "", d.Sentinels != nil
	d.want(!sentinels || !host && !socket, "sentinels", "no host, port or socket beside them, got one")
	d.want(!sentinels || len(d.Sentinels) > 0, "sentinels", "at least one address, got an empty list")
	d.want(!sentinels || d.Master != "", "master", "the name of the master behind Sentinels or several hosts, got none")
	d.want(sentinels || d.Master == "", "master", noSentinels)
	d.want(sentinels || d.SentinelUsername == "", "sentinel_username", noSentinels)
	d.want(sentinels || d.SentinelPassword == "", "sentinel_password", noSentinels)
	d.want(sentinels || !d.SentinelTLS, "sentinel_tls", noSentinels)
	d.want(isWord(d.Master), "master", "UTF-8 without white space and control characters, got other text")
	d.want(!socket || !host, "socket", "no host or port beside it, got one")
	d.want(!socket || isPath(d.Socket) && !strings.Contains(d.Socket, "://"), "socket", // a URI may hold a password
		"an absolute path, with one slash in front and no comma, question mark or control character in it, "+
			"got other text: settings are written as unix:///path?db=1")
	d.want(!socket || !d.TLS && d.TLSConfig == nil, "tls", "no TLS for a unix socket, but it is set")
	d.want(sentinels || socket || d.Host != "" || d.Client != nil, "host", "a host, a socket or Sentinels, got none")
	d.want(d.Host == "" || isHost(d.Host), "host", "a name or an IP address, IPv6 without brackets here, got other text")
	d.want(d.Port >= 0 && d.Port <= 65535, "port", "1 to 65535, got another number")
	d.want(d.Credentials == nil || d.Username+d.Password == "", "Credentials",
		"no username or password beside it, got one")
	d.want(d.ConnectTimeout >= 0, "timeout", "more than 0, got %v", d.ConnectTimeout)
	d.want(d.DB >= 0, "db", "0 or more, got %d", d.DB)
	d.want(d.Replicas >= 0, "replicas", "0 or more, got %d", d.Replicas)
	d.want(d.ServerName == "" || d.TLS || d.TLSConfig != nil || d.SentinelTLS, "tls_server_name",
		"TLS beside it, but it is off")
	d.want(isASCIIWord(d.ClientName), "client_name", "printable ASCII without spaces, got another character")
}

// loadTLS reads the files that the settings name.
func (d *draft) loadTLS() {
	if d.err != nil || d.certReqs+d.caCerts+d.certFile+d.keyFile == "" && !d.skipVerify {
		return
	}
	d.want(d.TLS, "ssl", "rediss:// or ssl with other settings of TLS, got neither")
	d.want(isCertReqs(d.certReqs), "ssl_cert_reqs", "CERT_NONE, CERT_OPTIONAL or CERT_REQUIRED, got other text")
	d.want(d.certFile != "" || d.keyFile == "", "ssl_keyfile", "ssl_certfile beside it, got none")
	d.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS12}
	d.TLSConfig.InsecureSkipVerify = d.skipVerify || strings.HasSuffix(strings.ToLower(d.certReqs), "none")
	if d.caCerts != "" {
		d.TLSConfig.RootCAs = x509.NewCertPool()
		d.want(d.TLSConfig.RootCAs.AppendCertsFromPEM(d.readPEM("ssl_ca_certs", d.caCerts)), "ssl_ca_certs",
			"a PEM file of certificates, but it holds no certificate")
	}
	if d.certFile != "" {
		certificate := d.readPEM("ssl_certfile", d.certFile)
		key := d.readPEM("ssl_keyfile", cmp.Or(d.keyFile, d.certFile)) // one file may hold both
		pair, err := tls.X509KeyPair(certificate, key)
		d.want(err == nil, "ssl_certfile", "PEM files of a certificate and its key, but they are not: %v", err)
		d.TLSConfig.Certificates = []tls.Certificate{pair}
	}
}

// readPEM reads the file that a setting names. Its errors are unwrapped, so that
// they do not hold the name: what stands there may be the key itself.
func (d *draft) readPEM(key, name string) (data []byte) {
	info, err := os.Stat(name)
	if err == nil && info.Mode().IsRegular() {
		data, err = os.ReadFile(name) //nolint:gosec // the file that the user named
	}
	d.want(err == nil, key, "a PEM file, but it cannot be read: %v", errors.Unwrap(err))
	d.want(data != nil, key, "a PEM file, but it is not a regular file")
	return data
}

var (
	isPath      = regexp.MustCompile(`^/[^/?,\p{Cc}\x{FFFD}]+(/+[^/?,\p{Cc}\x{FFFD}]+)*$`).MatchString
	isWord      = regexp.MustCompile(`^[^\pZ\pC\x{FFFD}]*$`).MatchString
	isASCIIWord = regexp.MustCompile(`^[!-~]*$`).MatchString
	isName      = regexp.MustCompile(`^[\pL\p{Nd}_.-]+$`).MatchString
	isCertReqs  = regexp.MustCompile(`(?i)^(cert_)?(none|optional|required)?$`).MatchString
)

// splitHostPort is that of package net for an address that may have no port.
func splitHostPort(address string) (host, port string, err error) {
	if host, port, err = net.SplitHostPort(address); err != nil {
		host, port, err = net.SplitHostPort(address + ":")
	}
	if strings.HasPrefix(address, "[") && !strings.Contains(host, ":") { // a variable that was not set, say
		err = errors.New("no IPv6 address in brackets")
	}
	return host, port, err
}

// isHost reports whether host can be a name or an IP address. It is strict, so
// that a URI in the wrong place is found before a resolver sees its password.
func isHost(host string) bool {
	ip, err := netip.ParseAddr(host)
	return isName(host) || err == nil && (ip.Zone() == "" || isName(ip.Zone()))
}
