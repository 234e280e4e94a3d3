package docs_test

import (
	"strings"
	"testing"

	"github.com/redlock-go/redlock/internal/testing/pages"
	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// Every URI in the table of nodes is valid, once its files exist.
func TestURIs_Nodes(t *testing.T) {
	t.Parallel()
	ca := servers.NewCA(t)
	cert, key := ca.Client(t).Files(t)
	files := strings.NewReplacer("/tls/ca.crt", ca.File(t), "/tls/tls.crt", cert, "/tls/tls.key", key)
	for _, row := range pages.Rows(t, root, "Node", "URI") {
		uri := pages.Spans(row[1])[0]
		if _, err := redlock.ParseNode(files.Replace(uri)); err != nil {
			t.Errorf("%s: %v", uri, err)
		}
	}
}

// In each form of a Sentinel URI, the passwords and TLS apply to the servers that the table names.
func TestURIs_Sentinel(t *testing.T) {
	t.Parallel()
	for _, row := range pages.Rows(t, root, "Form", "The password before `@` is for") {
		form, parameter := pages.Spans(row[0])[0], pages.Spans(row[2])[0]
		separator := "?"
		if strings.Contains(form, "?") {
			separator = "&"
		}
		uri := "rediss" + strings.Replace(strings.TrimPrefix(form, "redis"), "://", "://:first@", 1)
		n, err := redlock.ParseNode(uri + separator + parameter + "=other")
		require.NoError(t, err)
		passwords := map[string]string{"The master": "first other", "The Sentinels": "other first"}
		require.Equal(t, form+": the passwords", n.Password+" "+n.SentinelPassword, passwords[row[1]])
		require.Equal(t, form+": TLS for the master", n.TLS, true)
		require.Equal(t, form+": TLS for the Sentinels", n.SentinelTLS, row[3] == "All connections")
	}
}
