//go:build full

package monitoring_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redlock-go/redlock/internal/testing/require"
	"github.com/redlock-go/redlock/test/internal/loopback"
)

const alertsFile = "otelredlock/alerts.yml"

const prometheusConfig = `
global: {scrape_interval: 1s, evaluation_interval: 500ms}
rule_files: [alerts.yml, guide.yml]
scrape_configs:
  - job_name: billing
    static_configs:
      - targets: [%q]
`

// A prometheus is a running server. Its methods stop the test when they fail.
type prometheus struct {
	t    *testing.T
	addr string
}

// startPrometheus starts a server that scrapes s, and has the rules of alerts.yml and of the guide.
func startPrometheus(t *testing.T, s *service) *prometheus {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"prometheus.yml": fmt.Sprintf(prometheusConfig, s.endpoint.Listener.Addr()),
		"alerts.yml":     readFile(t, alertsFile),
		"guide.yml":      guideRules(t),
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	p := &prometheus{t: t, addr: loopback.Addr(loopback.Port())}
	var log strings.Builder
	cmd := exec.CommandContext(t.Context(), findProgram(t, "prometheus"),
		"--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address="+p.addr)
	cmd.Dir = dir
	cmd.Stderr = &log
	require.NoError(t, cmd.Start())
	t.Cleanup(func() {
		cmd.Wait()
		if t.Failed() {
			t.Logf("the log of Prometheus:\n%s", &log)
		}
	})
	return p
}

// findProgram returns the path of one of Prometheus's programs: the installed one, or else the unpacked one.
func findProgram(t *testing.T, name string) string {
	t.Helper()
	unpacked, err := filepath.Abs(filepath.Join(root, ".bin/servers/prometheus/bin", name))
	require.NoError(t, err)
	for _, program := range []string{name, unpacked} {
		if path, err := exec.LookPath(program); err == nil {
			return path
		}
	}
	t.Fatalf("%s is not installed (`make prometheus` gets it)", name)
	return ""
}

// guideRules returns the guide's block of rules, with its indentation.
func guideRules(t *testing.T) string {
	t.Helper()
	block := regexp.MustCompile("(?m)^groups:\n[^`]+").FindString(readFile(t, "docs/guide.md"))
	require.Equal(t, "the guide has rules", block != "", true)
	return block
}

// get decodes the data of a reply of the HTTP API.
func (p *prometheus) get(path string, data any) error {
	response, err := (&http.Client{Timeout: require.Deadline}).Get("http://" + p.addr + "/api/v1/" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	reply := struct {
		Error string
		Data  any
	}{Data: data}
	if err := json.NewDecoder(response.Body).Decode(&reply); err != nil || reply.Error != "" {
		return fmt.Errorf("%s: %s: %s %v", path, response.Status, reply.Error, err)
	}
	return nil
}

// query returns the highest value of an instant query, or an error if it is invalid or has no result.
func (p *prometheus) query(expr string) (highest float64, err error) {
	var data struct{ Result []struct{ Value [2]any } }
	if err := p.get("query?query="+url.QueryEscape(expr), &data); err != nil {
		return 0, err
	}
	if len(data.Result) == 0 {
		return 0, fmt.Errorf("%s has no result", expr)
	}
	for _, series := range data.Result {
		value, err := strconv.ParseFloat(series.Value[1].(string), 64)
		if err != nil {
			return 0, err
		}
		highest = max(highest, value)
	}
	return highest, nil
}

// await waits until the highest value of a query is between low and high.
func (p *prometheus) await(expr string, low, high float64) {
	p.t.Helper()
	require.Eventually(p.t, func() error {
		value, err := p.query(expr)
		if inRange := low <= value && value <= high; err == nil && !inRange {
			return fmt.Errorf("%s = %v, want %v to %v", expr, value, low, high)
		}
		return err
	})
}

// awaitScrape returns when Prometheus has stored a scrape that has started after the call.
func (p *prometheus) awaitScrape() {
	p.t.Helper()
	p.await(fmt.Sprintf("up and timestamp(up) * 1000 > %d", time.Now().UnixMilli()), 1, 1)
}

// A rule is an alerting rule with its state, as the API describes it.
type rule struct {
	Name, State, Health string
	Labels, Annotations map[string]string
	Alerts              []struct{ Annotations map[string]string }
	LastEvaluation      time.Time
}

// rules returns all alerting rules, once they have been evaluated after the call.
func (p *prometheus) rules() (all []rule) {
	p.t.Helper()
	start := time.Now()
	require.Eventually(p.t, func() error {
		var data struct{ Groups []struct{ Rules []rule } }
		if err := p.get("rules?type=alert", &data); err != nil {
			return err
		}
		all = nil
		for _, group := range data.Groups {
			all = append(all, group.Rules...)
		}
		for _, r := range all {
			if r.Health != "ok" || r.LastEvaluation.Before(start) {
				return fmt.Errorf("the rule has not been evaluated: %+v", r)
			}
		}
		return nil
	})
	require.Equal(p.t, "rules", len(all), 7)
	return all
}
