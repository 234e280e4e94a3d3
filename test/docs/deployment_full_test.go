//go:build full

package docs_test

import (
	"context"
	"fmt"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/redlock"
	"github.com/redlock-go/redlock/test/internal/loopback"
	"github.com/redlock-go/redlock/test/internal/servers"
)

// A layout is a folder of examples/deploy.
type layout struct {
	folder   string
	heading  string // of its commands in the README
	hosts    int
	replicas int // of each master
}

var (
	quorumLayout   = layout{folder: "quorum", heading: "A quorum", hosts: 3}
	sentinelLayout = layout{folder: "sentinel", heading: "Sentinel", hosts: 3, replicas: 2}
	clusterLayout  = layout{folder: "cluster", heading: "A cluster", hosts: 9, replicas: 2}
)

const (
	adminPassword  = "CHANGE-ME-admin"
	lockerPassword = "CHANGE-ME-locker"

	sentinelAdminPassword = "CHANGE-ME-sentinel-admin"

	// recoveryTime allows for several split votes, with the timeouts of the files.
	recoveryTime = 3 * time.Minute
)

// A deployment runs the files of a layout. Each host is a loopback address.
type deployment struct {
	layout
	t     *testing.T
	kind  servers.Kind
	files map[string]string // by name
	admin string            // the user as whom the test logs in to the servers
	tls   *servers.TLS      // nil unless useTLS was called

	port, sentinelPort int
	servers, sentinels []*servers.Server
}

// newDeployment reads the files, and starts nothing.
func newDeployment(t *testing.T, kind servers.Kind, l layout) *deployment {
	d := &deployment{
		layout: l, t: t, kind: kind, files: make(map[string]string), admin: "default",
		port: loopback.Port(), sentinelPort: loopback.Port(),
	}
	for _, file := range glob(t, deployDir+l.folder+"/*") {
		d.files[path.Base(file)] = d.localize(readFile(t, file))
	}
	return d
}

// localize replaces the addresses and the ports.
func (d *deployment) localize(text string) string {
	port, sentinelPort := fmt.Sprint(d.port), fmt.Sprint(d.sentinelPort)
	return strings.NewReplacer("10.0.0.", "127.0.0.", "26379", sentinelPort, "6379", port, "7000", port).Replace(text)
}

// edit replaces a text that a file must contain.
func (d *deployment) edit(file, old, replacement string) {
	d.t.Helper()
	require.Equal(d.t, file+" contains "+old, strings.Contains(d.files[file], old), true)
	d.files[file] = strings.ReplaceAll(d.files[file], old, replacement)
}

// useTLS moves the servers and the Sentinels of sentinelLayout to TLS.
func (d *deployment) useTLS() {
	ca := servers.NewCA(d.t)
	d.tls = &servers.TLS{CA: ca, Cert: ca.Server(d.t)}
	d.files["ca.pem"] = string(ca.PEM)
	d.files["cert.pem"] = string(d.tls.Cert.Cert)
	d.files["key.pem"] = string(d.tls.Cert.Key)
	for _, file := range []string{"redis.conf", "sentinel.conf"} {
		d.edit(file, "\nport ", "\ntls-ca-cert-file ca.pem\ntls-cert-file cert.pem\ntls-key-file key.pem"+
			"\ntls-auth-clients no\ntls-replication yes\nport 0\ntls-port ")
	}
	d.edit("redlock.yaml", "master: locks", "master: locks\n    tls: true\n    sentinel_tls: true"+
		"\n    tls_server_name: localhost\n    ssl_ca_certs: "+strconv.Quote(ca.File(d.t)))
}

// start runs the commands of the README.
func (d *deployment) start() {
	for _, words := range deployCommands(d.t, d.heading) {
		if words[0] == "redis-server" {
			for host := range d.hosts {
				d.startOn(host+1, words[1:])
			}
			continue
		}
		require.Equal(d.t, "the program", words[1], "redis-cli")
		for i, word := range words {
			words[i] = d.localize(word)
		}
		out := d.kind.RunCLI(d.t, words[:1], words[2:])
		require.Equal(d.t, "success in "+out, strings.Contains(out, "All 16384 slots covered"), true)
	}
}

// startOn starts a server or a Sentinel on the host with a number from 1.
func (d *deployment) startOn(host int, args []string) {
	files := servers.Files{
		Contents: make(map[string]string), Args: slices.Clone(args),
		Host: fmt.Sprint("127.0.0.", host), Port: d.port, User: d.admin, Password: adminPassword, TLS: d.tls,
	}
	for name, text := range d.files {
		if host == 1 {
			text = regexp.MustCompile(`(?m)^replicaof .*`).ReplaceAllString(text, "")
		}
		files.Contents[name] = strings.ReplaceAll(text, "OWN_ADDRESS", files.Host)
	}
	if slices.Contains(args, "--sentinel") {
		files.Port = d.sentinelPort
		files.Password = sentinelAdminPassword
		d.sentinels = append(d.sentinels, servers.StartFromFiles(d.t, d.kind, files))
		return
	}
	if d.layout == clusterLayout { // an outgoing connection could have the default port of the bus
		files.Args = append(files.Args, "--cluster-port", fmt.Sprint(loopback.Port()))
	}
	d.servers = append(d.servers, servers.StartFromFiles(d.t, d.kind, files))
}

// connect returns a manager with the current redlock.yaml.
func (d *deployment) connect() *redlock.Manager {
	m, err := redlock.New(decodeConfig(d.t, d.files["redlock.yaml"]))
	require.NoError(d.t, err)
	d.t.Cleanup(func() { _ = m.Close(context.Background()) })
	return m
}

// await is like require.Eventually, but outlasts a failover.
func (d *deployment) await(check func() error) {
	d.t.Helper()
	deadline := time.Now().Add(recoveryTime)
	for err := check(); err != nil; err = check() {
		if time.Now().After(deadline) {
			d.t.Fatalf("after %v: %v", recoveryTime, err)
		}
		time.Sleep(200 * time.Millisecond)
	}
}

// awaitHealthy returns when the deployment can take the next failure.
func (d *deployment) awaitHealthy() {
	d.t.Helper()
	for _, s := range d.servers {
		d.await(func() error { return d.checkReplicas(s) })
		if d.layout == clusterLayout {
			d.await(func() error { return d.checkMember(s) })
		}
	}
	for _, s := range d.sentinels {
		d.await(func() error { return d.checkSentinel(s) })
	}
}

// checkReplicas returns nil if s is a replica with a link, or a master whose replicas all acknowledge a write.
func (d *deployment) checkReplicas(s *servers.Server) error {
	ctx := d.t.Context()
	info := s.Client.Info(ctx, "replication").Val()
	if strings.Contains(info, "master_link_status:up") {
		return nil
	}
	pipeline := s.Client.Pipeline()
	pipeline.FunctionFlush(ctx) // a write without a key, which any master accepts
	acknowledged := pipeline.Do(ctx, "WAIT", d.replicas, 1000)
	if _, err := pipeline.Exec(ctx); err != nil || acknowledged.Val() != int64(d.replicas) {
		return fmt.Errorf("%s: %v (%v):\n%s", s.Addr, acknowledged, err, info)
	}
	return nil
}

// checkMember returns nil if a member of the cluster serves requests, and knows all others in their roles.
func (d *deployment) checkMember(s *servers.Server) error {
	view := s.Client.ClusterInfo(d.t.Context()).Val() + s.Client.ClusterNodes(d.t.Context()).Val()
	settled := strings.Count(view, "slave ") == 6 && strings.Count(view, "master ") == 3
	if !settled || !strings.Contains(view, "cluster_state:ok") {
		return fmt.Errorf("%s is not ready:\n%s", s.Addr, view)
	}
	return nil
}

// checkSentinel returns nil if a Sentinel is connected to all servers and to the other Sentinels.
func (d *deployment) checkSentinel(s *servers.Server) error {
	for command, want := range map[string]string{
		"SENTINEL MASTERS":         "master",
		"SENTINEL REPLICAS locks":  "slave slave",
		"SENTINEL SENTINELS locks": "sentinel sentinel",
	} {
		var flags []string
		reply := runCommand(d.t, s, command).String()
		for _, match := range regexp.MustCompile(` flags (\S+)`).FindAllStringSubmatch(reply, -1) {
			// Valkey 9 still shows how a peer has voted on the previous master.
			flags = append(flags, strings.TrimSuffix(match[1], ",master_down"))
		}
		if strings.Join(flags, " ") != want {
			return fmt.Errorf("%s on %s has the flags %q, want %s", command, s.Addr, flags, want)
		}
	}
	return nil
}

// masterOf returns the first server that accepts a write to key.
func (d *deployment) masterOf(key string) *servers.Server {
	d.t.Helper()
	i := slices.IndexFunc(d.servers, func(s *servers.Server) bool { return s.Client.Del(d.t.Context(), key).Err() == nil })
	require.Equal(d.t, "there is a master", i >= 0, true)
	return d.servers[i]
}

// restartAll kills all servers and Sentinels, and then starts them again.
func (d *deployment) restartAll() {
	all := slices.Concat(d.servers, d.sentinels)
	for _, s := range all {
		s.Kill(d.t)
	}
	for _, s := range all {
		s.Restart(d.t)
	}
}

// administer runs a command on all Sentinels if it is for them. Otherwise it runs and saves it on all servers.
func (d *deployment) administer(command string) {
	d.t.Helper()
	targets, commands := d.sentinels, []string{command}
	if !strings.HasPrefix(command, "SENTINEL ") {
		targets = d.servers
		commands = append(commands, passwordCommands(d.t, "CONFIG REWRITE")[0], passwordCommands(d.t, "ACL SAVE")[0])
	}
	for _, s := range targets {
		for _, command := range commands {
			require.NoError(d.t, runCommand(d.t, s, command).Err())
		}
	}
}

// requireRefused requires that no server or Sentinel accepts a login. An empty password stands for none.
func (d *deployment) requireRefused(user, password string) {
	d.t.Helper()
	for _, s := range slices.Concat(d.servers, d.sentinels) {
		client := redis.NewClient(&redis.Options{Addr: s.Addr, Username: user, Password: password})
		defer client.Close()
		if err := client.Ping(d.t.Context()).Err(); !redis.IsAuthError(err) {
			d.t.Fatalf("PING on %s as %q with %q = %v, want a refused login", s.Addr, user, password, err)
		}
	}
}

// deployCommands returns the words of each command under a heading of the README in examples/deploy.
func deployCommands(t *testing.T, heading string) (commands [][]string) {
	t.Helper()
	for _, block := range section(t, deployDir+"README.md", heading).Blocks() {
		for line := range strings.Lines(strings.ReplaceAll(block.Text, "\\\n", "")) {
			commands = append(commands, strings.Fields(line))
		}
	}
	return commands
}
