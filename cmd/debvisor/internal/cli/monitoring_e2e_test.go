//go:build linux && e2e

package cli

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"
)

const monitoredFile = `
tenant "shop" {
  quota { vms = 10 }
}
dns_zone "shop" {
  domain = "shop.test"
  dnssec = true
}
backup_policy "all" {
  all_vms = true
  store   = "vault"
  every   = "1h"
}`

func promtool(t *testing.T, args ...string) {
	t.Helper()
	if _, err := exec.LookPath("promtool"); err != nil {
		t.Skip("requires prometheus and promtool")
	}
	if out, err := exec.CommandContext(t.Context(), "promtool", args...).CombinedOutput(); err != nil {
		t.Fatalf("promtool %v: %v\n%s", args, err, out)
	}
}

func TestPromtoolAcceptsAndTestsTheExportedRules(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	(&user{t: t}).must("monitoring export --out " + dir)
	promtool(t, "check", "config", dir+"/prometheus/prometheus.yml")
	promtool(t, "test", "rules", dir+"/prometheus/tests/alerts_test.yml")
}

func TestEveryDashboardQueryReturnsDataFromARealPrometheus(t *testing.T) {
	t.Parallel()
	promtool(t, "--version")
	dir := t.TempDir()
	lines, _ := startDev(t, t.TempDir(), 3, "--host-commands", "--dns")
	u := &user{t: t, env: map[string]string{"XDG_CONFIG_HOME": dir}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	password := writeIn(t, dir, "password", "canary tramway olive quartz")
	for _, args := range []string{
		"compliance rule create all --all-vms --require ha",
		"job schedule soc2 --cron @weekly --action compliance.report --arg standard=soc2", "job execute soc2 --wait",
		"network create inside --driver nat --subnet 10.80.0.0/24", "vm create web --memory 64MiB --disk 16MiB --network inside",
		"vm create light --memory 64MiB", "vm migrate light",
		"backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/vault.key", "backup create web --store vault",
		"apply -f " + writeIn(t, dir, "monitored.hcl", monitoredFile), "apply -f ../../../../docs/examples/host-config.hcl",
		"job schedule hello --cron @daily --on each -- true", "job execute hello --wait",
		"user create ada --role viewer", "user password ada --password-file " + password, "login ada --password-file " + password,
		"monitoring export --out " + dir,
	} {
		u.must(args)
	}
	var created struct{ Key string }
	decodeJSON(t, u.must("key create prometheus --role viewer -o json"), &created)
	writeIn(t, dir, "prometheus/debvisor.key", created.Key+"\n")
	query := startPrometheus(t, dir+"/prometheus/prometheus.yml")

	// The cluster's gauges count once, although three nodes export them.
	want := map[string]string{`sum(up)`: "3", `sum(cluster:debvisor_vms)`: "2", `sum(cluster:debvisor_node_reachable)`: "3",
		`min(debvisor_migrations_total{result="done"})`: "1", `sum(cluster:debvisor_network_ipv4_assigned)`: "1",
		`sum(debvisor_dhcp_leases)`: "1"}
	for _, expr := range dashboardQueries(t, dir) {
		expr = strings.ReplaceAll(expr, "offset 1d", "offset 5s") // a forecast waits for a day of history
		want[expr] = ""
	}
	t.Logf("NOTE: %d queries", len(want))
	for deadline := time.After(2 * time.Minute); len(want) > 0; {
		u.callGRPC()
		maps.DeleteFunc(want, func(expr, value string) bool {
			got := query(expr)
			return got != "" && (value == "" || got == value)
		})
		select {
		case <-deadline:
			t.Fatalf("no data, or another value:\n%s", strings.Join(slices.Sorted(maps.Keys(want)), "\n"))
		case <-time.After(time.Second):
		}
	}
	if got := query(`count(ALERTS{alertstate="firing", rule!~"pool-f.*"})`); got != "" { // the pools are on this machine's disk
		t.Errorf("%s alerts fire in a healthy cluster", got)
	}
}

func dashboardQueries(t *testing.T, dir string) (queries []string) {
	t.Helper()
	names, _ := filepath.Glob(dir + "/grafana/dashboards/*.json")
	for _, name := range names {
		var dashboard struct {
			Panels []struct{ Targets []struct{ Expr string } }
		}
		if raw, err := os.ReadFile(name); err != nil || json.Unmarshal(raw, &dashboard) != nil || len(dashboard.Panels) == 0 {
			t.Fatalf("%s is no dashboard: %v", name, err)
		}
		for _, p := range dashboard.Panels {
			queries = append(queries, p.Targets[0].Expr)
		}
	}
	return queries
}

// startPrometheus runs Prometheus with an exported configuration, at shorter intervals. query returns the first number of a result.
func startPrometheus(t *testing.T, config string) (query func(expr string) string) {
	t.Helper()
	raw, err := os.ReadFile(config)
	if err != nil {
		t.Fatal(err)
	}
	writeIn(t, filepath.Dir(config), filepath.Base(config), strings.ReplaceAll(string(raw), "15s", "2s"))
	free, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address := free.Addr().String()
	_ = free.Close()
	cmd := exec.CommandContext(t.Context(), "prometheus", "--config.file="+config, "--storage.tsdb.path="+t.TempDir(),
		"--web.listen-address="+address, "--log.level=warn")
	cmd.Stderr, cmd.SysProcAttr = t.Output(), &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() })
	return func(expr string) string {
		response, err := http.PostForm("http://"+address+"/api/v1/query", url.Values{"query": {expr}})
		if err != nil {
			return ""
		}
		defer func() { _ = response.Body.Close() }()
		var answer struct {
			Data struct{ Result []struct{ Value [2]any } }
		}
		_ = json.NewDecoder(response.Body).Decode(&answer)
		for _, series := range answer.Data.Result {
			if value := fmt.Sprint(series.Value[1]); value != "NaN" {
				return value
			}
		}
		return ""
	}
}

// callGRPC lists the nodes over gRPC, so that its latency has samples.
func (u *user) callGRPC() {
	u.t.Helper()
	a := newApp(nil, io.Discard, io.Discard, func(name string) string { return u.env[name] })
	ca, _ := a.caCertificates()
	key, _ := a.key()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	request, _ := http.NewRequestWithContext(u.t.Context(), http.MethodPost,
		"https://"+a.addresses()[0]+"/debvisor.v1.NodeService/ListNodes", strings.NewReader("\x00\x00\x00\x00\x00"))
	request.Header = http.Header{"Content-Type": {"application/grpc"}, "Authorization": {"Bearer " + key}}
	response, err := transport.RoundTrip(request)
	if err != nil {
		u.t.Fatal(err)
	}
	_, _ = io.Copy(io.Discard, response.Body)
	_ = response.Body.Close()
}
