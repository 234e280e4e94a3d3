package settings

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
)

// A nodeBuilder is a binder for the settings of one node.
type nodeBuilder struct {
	*binder

	node             Node
	tls              tlsSettings
	minSize, maxSize int
	moreAddresses    []string // Sentinels or seeds from the addr parameters of a URI
	hostIsSeed       bool     // the node is declared a cluster without a list of seeds
}

// newNodeBuilder returns a builder whose errors are reported under field.
func newNodeBuilder(field string) *nodeBuilder {
	b := new(nodeBuilder)
	b.binder = newBinder(field, map[string]any{
		"host":              &b.node.Host,
		"port":              &b.node.Port,
		"socket":            &b.node.Socket,
		"db":                &b.node.DB,
		"replicas":          &b.node.Replicas,
		"username":          &b.node.Username,
		"password":          &b.node.Password,
		"client_name":       &b.node.ClientName,
		"timeout":           &b.node.ConnectTimeout,
		"tls":               &b.node.TLS,
		"ssl":               &b.node.TLS,
		"ssl_cert_reqs":     &b.tls.certReqs,
		"ssl_ca_certs":      &b.tls.caCerts,
		"ssl_certfile":      &b.tls.certFile,
		"ssl_keyfile":       &b.tls.keyFile,
		"skip_verify":       &b.tls.skipVerify,
		"tls_server_name":   &b.node.ServerName,
		"cluster":           &clusterSetting{b},
		"sentinels":         &b.node.Sentinels,
		"master":            &b.node.Master,
		"master_name":       &b.node.Master,
		"sentinel_tls":      &b.node.SentinelTLS,
		"sentinel_username": &b.node.SentinelUsername,
		"sentinel_password": &b.node.SentinelPassword,

		// Validated but ignored, so that a file can be shared with other clients.
		"encoding": new(string),
		"minsize":  &b.minSize,
		"maxsize":  &b.maxSize,
	})
	return b
}

// build normalizes and validates the node. It returns the first error recorded
// since the builder was created.
func (b *nodeBuilder) build() (Node, error) {
	b.validateSizes()
	if b.err != nil {
		return Node{}, b.err
	}
	if b.maxSize != 0 && b.minSize > b.maxSize {
		b.fail("minsize", "must not exceed maxsize")
	}
	b.loadTLS()
	b.trimStrings()
	b.extractPort()
	b.applyAddressDefaults()
	b.moveHostToSeeds()
	b.normalizeAddressLists()
	b.validateClient()
	b.validateCluster()
	b.validateSentinel()
	b.validateAddress()
	b.validateOptions()
	if b.err != nil {
		return Node{}, b.err
	}
	if b.node.Sentinels != nil && b.setBy[&b.node.SentinelTLS] != "" {
		b.node.SentinelPlaintext = !b.node.SentinelTLS
	}
	b.node.ImplicitHost = b.node.ImplicitHost || b.implicitHost
	return b.node, nil
}

func (b *nodeBuilder) trimStrings() {
	n := &b.node
	for _, s := range []*string{
		&n.Host, &n.Socket, &n.Username, &n.ClientName, &n.ServerName, &n.Master, &n.SentinelUsername,
	} {
		*s = trimValue(*s)
	}
	// Spaces and quotes may belong to a password. Remove only the line break
	// that follows a secret read from a file.
	n.Password = strings.TrimRight(n.Password, "\r\n")
	n.SentinelPassword = strings.TrimRight(n.SentinelPassword, "\r\n")
}

// extractPort splits a Host of the form host:port or [host]. It leaves a
// malformed Host, or one that conflicts with Port, for validateAddress to reject.
func (b *nodeBuilder) extractPort() {
	n := &b.node
	host, portText, err := splitHostPort(n.Host)
	if err != nil {
		return
	}
	port, err := strconv.Atoi(cmp.Or(portText, "0"))
	setTwice := port != 0 && n.Port != 0
	if err != nil || setTwice {
		return
	}
	n.Host = host
	n.Port = cmp.Or(port, n.Port)
}

// applyAddressDefaults fills in a missing host or port. If a URI or mapping
// names a master but no Sentinels, its host is the only Sentinel.
func (b *nodeBuilder) applyAddressDefaults() {
	n := &b.node
	onlyPort := n.Port != 0 && n.Host == "" && n.Socket == "" && n.Sentinels == nil
	fromStruct := len(b.setBy) == 0
	// A blank master counts as set, so that validateSentinel rejects it.
	hostIsSentinel := b.setBy[&n.Master] != "" && n.Sentinels == nil
	switch {
	case onlyPort:
		n.Host = "localhost"
		b.implicitHost = true
	case n.Host == "" || fromStruct:
	// Port stays as the caller wrote it.
	case hostIsSentinel:
		n.Sentinels = []string{joinHostPort(n.Host, cmp.Or(n.Port, defaultSentinelPort))}
		n.Host = ""
		n.Port = 0
	default:
		n.Port = cmp.Or(n.Port, defaultRedisPort)
	}
}

// normalizeAddressLists completes and normalizes the seeds or the Sentinels.
func (b *nodeBuilder) normalizeAddressLists() {
	n := &b.node
	if n.Cluster != nil {
		n.Cluster = b.normalizeAddresses("cluster", n.Cluster, defaultRedisPort)
	} else {
		n.Sentinels = b.normalizeAddresses("sentinels", n.Sentinels, defaultSentinelPort)
	}
}

// normalizeAddresses returns addresses and the addr parameters, each as host:port.
func (b *nodeBuilder) normalizeAddresses(key string, addresses []string, defaultPort int) []string {
	addresses = slices.Clone(addresses) // the slice may be the caller's
	addresses = append(addresses, b.moreAddresses...)
	for i, address := range addresses {
		address = trimValue(address)
		host, portText, _ := splitHostPort(address) // a malformed address yields an empty host
		portText = cmp.Or(portText, strconv.Itoa(defaultPort))
		port, err := strconv.ParseUint(portText, 10, 16)
		validPort := err == nil && port > 0
		if isBarePort(address) {
			b.fail(AtIndex(key, i), msgBarePort)
		}
		if !validPort || !isHost(host) {
			b.fail(AtIndex(key, i), "invalid address: %s", explainAddress(address))
		}
		addresses[i] = net.JoinHostPort(host, portText)
	}
	return addresses
}
