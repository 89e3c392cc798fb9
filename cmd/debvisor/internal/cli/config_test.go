//go:build linux

package cli

import (
	"bytes"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

func writeFile(t *testing.T, text string) string {
	t.Helper()
	return writeIn(t, t.TempDir(), "agent.hcl", text)
}

func TestMistakesInTheConfigurationAreNamed(t *testing.T) {
	t.Parallel()
	tests := []struct{ name, text, want string }{
		{"misspelt key", "data_dir = \"/x\"\nlisen = \"0.0.0.0:1\"\n", `agent.hcl:2:1: unsupported argument: An argument named "lisen" is not expected here. Did you mean "listen"?`},
		{"unknown key", "colour = 1\n", `agent.hcl:1:1: unsupported argument`},
		{"unknown block", "simm {}\n", `Did you mean "sim"?`},
		{"key inside a block", "sim {\n  boottime = \"1s\"\n}\n", `agent.hcl:2:3: unsupported argument: An argument named "boottime" is not expected here. Did you mean "boot_time"?`},
		{"twice", "listen = \"a:1\"\nlisten = \"b:1\"\n", "agent.hcl:2:1: attribute redefined"},
		{"wrong type", "witness = \"perhaps\"\n", "agent.hcl:1:12: unsuitable value type: Unsuitable value: a bool is required"},
		{"syntax", "data_dir = \n", "agent.hcl:1:12"},
		{"hypervisor", "hypervisor = \"libvrt\"\n",
			`agent.hcl: hypervisor: invalid value "libvrt"; did you mean "libvirt"? (allowed: auto, libvirt, sim)`},
		{"log level", "log_level = \"loud\"\n", "allowed: trace, debug, info, warn, error"},
		{"relative directory", "data_dir = \"here\"\n", `agent.hcl: data_dir: invalid value "here" (allowed: an absolute directory path)`},
		{"address", "listen = \"7443\"\n", "host:port"},
		{"timing", "timing = \"slwo\"\n", `timing: invalid value "slwo"; did you mean "slow"? (allowed: fast, slow)`},
		{"slow timing under a lease", "timing = \"slow\"\nwatchdog {}\nfailover { lease = \"8s\" }\n",
			`timing: is slow, which would freeze VMs with lease-based HA`},
		{"profile", "failover {\n  profile = \"slwo\"\n}\n",
			`failover.profile: invalid value "slwo"; did you mean "slow"? (allowed: default, fast, watchdog-5s, slow)`},
		{"times at which a VM could run twice", "failover {\n  expiry = \"7500ms\"\n}\n", `failover: is not safe: expiry is 7.5s; allowed: at least 8.67s`},
		{"watchdog that the profile does not wait for", "failover {\n  profile = \"slow\"\n  watchdog = \"1m\"\n  expiry = \"20s\"\n}\n", `allowed: at least 1m`},
		{"lease without a duration", "failover {\n  lease = \"5\"\n}\n", `failover.lease: invalid value "5"`},
		{"size", "sim {\n  memory = \"64 elephants\"\n}\n", `sim.memory: "64 elephants" is not a size`},
		{"watchdog of a simulated machine", "hypervisor = \"sim\"\nwatchdog {}\n", `watchdog: cannot be used with the simulated hypervisor`},
		{"watchdog by a number", "watchdog {\n  device = \"0\"\n}\n", `watchdog.device: invalid value "0"`},
		{"watchdog that ends nothing", "watchdog {\n  simulated = \"3s\"\n}\n", `watchdog.simulated: must be set together with watchdog.ends`},
		{"watchdog that ends everything", "watchdog {\n  simulated = \"3s\"\n  ends = \"/sys\"\n}\n", `watchdog.ends: invalid value "/sys"`},
		{"watchdog that never bites", "watchdog {\n  simulated = \"3h\"\n  ends = \"/sys/fs/cgroup/lab\"\n}\n",
			`watchdog.simulated: invalid value 3h`},
		{"duration", "sim {\n  boot_time = \"-2s\"\n}\n", `sim.boot_time: invalid value "-2s"`},
		{"another duration", "sim {\n  copy_time = \"2\"\n}\n", `sim.copy_time: invalid value "2"`},
		{"snapshots at every entry", "raft {\n  snapshot_threshold = 0\n}\n",
			"raft.snapshot_threshold: invalid value 0 (allowed: 16 to 1000000 entries)"},
		{"log without an end", "raft {\n  trailing_logs = 1e9\n}\n", "raft.trailing_logs: invalid value 1000000000"},
		{"interval without a unit", "raft {\n  snapshot_interval = \"30\"\n}\n", `raft.snapshot_interval: invalid value "30"`},
		{"share", "share = 100\n", "share: invalid value 100"},
		{"cache", "backup_cache_dir = \"here\"\n", `backup_cache_dir: invalid value "here" (allowed: an absolute directory path)`},
		{"archive", "audit_archive = \"here\"\n", `audit_archive: invalid value "here" (allowed: an absolute directory path)`},
		{"form of a stream", "audit_stream \"syslg\" \"a\" {}\n", `did you mean "syslog"?`},
		{"file of a stream", "audit_stream \"file\" \"a\" {\n  path = \"log\"\n}\n", `audit_stream.path: invalid value "log"`},
		{"receiver of a stream", "audit_stream \"syslog\" \"a\" {\n  address = \"10.0.0.9\"\n}\n", "tls://HOST:PORT"},
		{"collector of a stream", "audit_stream \"otlp\" \"a\" {\n  address = \"collector:4318\"\n}\n", "https://HOST:4318/v1/logs"},
		{"headers of a file", "audit_stream \"syslog\" \"a\" {\n  address = \"udp://h:514\"\n  headers = \"/x\"\n}\n", "audit_stream.headers"},
		{"streams of one name", strings.Repeat("audit_stream \"file\" \"a\" {\n  path = \"/x\"\n}\n", 2), `duplicate name "a"`},
		{"too many streams", strings.Repeat("audit_stream \"file\" \"a\" {\n  path = \"/x\"\n}\n", 9), "at most 8"},
		{"seal without TLS", "seal {\n  address = \"http://vault:8200\"\n  key = \"k\"\n  auth = \"token\"\n  file = \"t\"\n}\n",
			"address: invalid value"},
		{"pki without TLS", "pki {\n  address = \"http://vault:8200\"\n  auth = \"token\"\n  file = \"t\"\n}\n", "address: invalid value"},
		{"roles of a pki", "pki {\n  address = \"https://vault:8200\"\n  roles = \"../x\"\n  auth = \"token\"\n  file = \"t\"\n}\n", `pki.roles: "../x" is not`},
		{"seal without a proof", "seal {\n  address = \"https://vault:8200\"\n  key = \"k\"\n  auth = \"token\"\n}\n", `The argument "file" is required`},
		{"too long", strings.Repeat("# x\n", node.ConfigSizeMax/4+1), "the limit is 1 MiB"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got := runIn(t, nil, "agent", "--config", writeFile(t, tt.text))
			if got.status != statusUsage || !strings.Contains(got.err, tt.want) {
				t.Errorf("status %d, want %d; error %q, want %q in it", got.status, statusUsage, got.err, tt.want)
			}
		})
	}
}

func TestFlagsWinOverTheConfiguration(t *testing.T) {
	t.Parallel()
	file := writeFile(t, "data_dir = \"/from/file\"\nlisten = \"127.0.0.1:1\"\nlog_level = \"debug\"\nsim {\n  cpus = 3\n  memory = \"2GiB\"\n  boot_time = \"2s\"\n}\n")
	flags := node.DefaultConfig()
	cmd := agentCommand(newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" }))
	if err := cmd.ParseFlags([]string{"--listen", "127.0.0.1:2"}); err != nil {
		t.Fatal(err)
	}
	flags.Listen = "127.0.0.1:2"
	c, err := agentConfig(cmd, file, &flags)
	if err != nil {
		t.Fatal(err)
	}
	if c.DataDir != "/from/file" || c.Listen != "127.0.0.1:2" || c.LogLevel != "debug" || c.Hypervisor != node.HypervisorAuto {
		t.Errorf("got %+v", c)
	}
	if c.Sim == nil || c.Sim.CPUs != 3 || c.Sim.Memory != "2GiB" || c.Sim.BootTime != "2s" {
		t.Errorf("simulated machine %+v", c.Sim)
	}
}

// TestDevWritesAConfigurationThatTheAgentReads includes a directory whose name
// means something to HCL.
func TestDevWritesAConfigurationThatTheAgentReads(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), `a "quoted" ${name} %{x}`)
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" })
	d, err := openDev(a, devOptions{dir: dir, nodes: 2, hypervisor: node.HypervisorSim, logLevel: "info"})
	if err != nil {
		t.Fatal(err)
	}
	defer d.close()
	for i, n := range d.nodes {
		c, err := node.LoadConfig(n.configFile())
		if err != nil {
			t.Fatal(err)
		}
		if c.DataDir != n.dataDir() || c.Listen != n.address || c.Hypervisor != node.HypervisorSim {
			t.Errorf("node %d: %+v", i+1, c)
		}
	}
	_, err = openDev(a, devOptions{dir: dir, nodes: 2, hypervisor: node.HypervisorSim, logLevel: "info"})
	if err == nil || !strings.Contains(err.Error(), "another debvisor dev is running in") {
		t.Errorf("a second dev on the same directory: %v", err)
	}
}

// The last line of a node's log is why it ended, unless it was killed.
func TestDevTellsWhyANodeEnded(t *testing.T) {
	t.Parallel()
	n := &devNode{name: "node1", dir: t.TempDir()}
	if err := os.WriteFile(n.logFile(), []byte("first\nthe last line\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for command, told := range map[string]bool{"exit 1": true, "kill -9 $$": false} {
		n.err = exec.CommandContext(t.Context(), "sh", "-c", command).Run()
		if text := n.lastWords().Error(); strings.Contains(text, "the last line") != told || !strings.Contains(text, n.err.Error()) || !strings.Contains(text, n.logFile()) {
			t.Errorf("after %q: %s", command, text)
		}
	}
}

func TestDevKeepsItsAddressesAndHypervisor(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	a := newApp(strings.NewReader(""), io.Discard, io.Discard, func(string) string { return "" })
	open := func(o devOptions) (*dev, error) {
		o.dir, o.logLevel = dir, "info"
		d, err := openDev(a, o)
		if err == nil {
			d.close()
		}
		return d, err
	}
	first, err := open(devOptions{nodes: 3, hypervisor: node.HypervisorSim})
	if err != nil {
		t.Fatal(err)
	}
	again, err := open(devOptions{nodes: 1, hypervisor: node.HypervisorAuto})
	if err != nil {
		t.Fatal(err)
	}
	if len(again.nodes) != 3 || again.nodes[2].address != first.nodes[2].address || again.state.Hypervisor != node.HypervisorSim {
		t.Errorf("the second run has %d nodes at %v on %s, want those of the first", len(again.nodes), again.addresses(), again.state.Hypervisor)
	}
	if _, err := open(devOptions{nodes: 3, hypervisor: node.HypervisorLibvirt}); err == nil || !strings.Contains(err.Error(),
		"uses the sim hypervisor") {
		t.Errorf("another hypervisor on the same directory: %v", err)
	}
	if _, err := open(devOptions{nodes: 3, hypervisor: "xen"}); err == nil {
		t.Error("an unknown hypervisor is accepted")
	}
}

// TestDevTakesLibvirtWhereItAnswers covers --hypervisor auto and
// --libvirt-socket: a daemon is whatever listens on the socket.
func TestDevTakesLibvirtWhereItAnswers(t *testing.T) {
	t.Parallel()
	short := t.TempDir()
	socket, silent := filepath.Join(short, "libvirt-sock"), filepath.Join(short, "silent")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	for _, tt := range []struct {
		name    string
		options devOptions
		want    string // hypervisor; empty: refused
	}{
		{"auto, answered", devOptions{nodes: 2, hypervisor: node.HypervisorAuto, sockets: []string{socket}}, node.HypervisorLibvirt},
		{"auto, silent", devOptions{nodes: 2, hypervisor: node.HypervisorAuto, sockets: []string{silent}}, node.HypervisorSim},
		{"libvirt, one per node", devOptions{nodes: 2, hypervisor: node.HypervisorLibvirt, sockets: []string{socket, socket}},
			node.HypervisorLibvirt},
		{"libvirt, silent", devOptions{nodes: 2, hypervisor: node.HypervisorLibvirt, sockets: []string{silent}}, ""},
		{"two sockets for three nodes", devOptions{nodes: 3, hypervisor: node.HypervisorLibvirt, sockets: []string{socket, socket}}, ""},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			var said bytes.Buffer
			a := newApp(strings.NewReader(""), io.Discard, &said, func(string) string { return "" })
			o := tt.options
			o.dir, o.logLevel = t.TempDir(), "info"
			d, err := openDev(a, o)
			if tt.want == "" {
				if err == nil {
					d.close()
					t.Fatal("it is accepted")
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			defer d.close()
			if d.state.Hypervisor != tt.want {
				t.Errorf("runs on %s, want %s", d.state.Hypervisor, tt.want)
			}
			if o.hypervisor == node.HypervisorAuto && !strings.Contains(said.String(), "hypervisor: "+tt.want) {
				t.Errorf("which one it is is not said: %q", said.String())
			}
			if tt.want == node.HypervisorLibvirt && len(d.state.Sockets) != len(o.sockets) {
				t.Errorf("keeps the sockets %q of %q", d.state.Sockets, o.sockets)
			}
		})
	}
}

// TestAgentLivesWhereItsNodeWasMade covers what the agent is not told.
func TestAgentLivesWhereItsNodeWasMade(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	p := placeFlags{dataDir: dir, listen: "0.0.0.0:7443", advertise: "10.0.0.1:7443", witness: true}
	if err := p.keep(); err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		given, want node.Config
	}{
		{node.Config{}, node.Config{Listen: "0.0.0.0:7443", Advertise: "10.0.0.1:7443"}},
		{node.Config{Listen: "0.0.0.0:8443"}, node.Config{Listen: "0.0.0.0:8443", Advertise: "10.0.0.1:8443"}},
		{node.Config{Listen: "10.0.0.2:7443"}, node.Config{Listen: "10.0.0.2:7443", Advertise: "10.0.0.2:7443"}},
		{node.Config{Advertise: "node1:443"}, node.Config{Listen: "0.0.0.0:7443", Advertise: "node1:443"}},
	}
	for _, tt := range tests {
		got := tt.given
		got.DataDir = dir
		if err := got.SettlePlace(); err != nil || got.Listen != tt.want.Listen || got.Advertise != tt.want.Advertise || !got.Witness {
			t.Errorf("given %q, %q: listens on %q as %q, witness %v, %v; want %q as %q", tt.given.Listen, tt.given.Advertise,
				got.Listen, got.Advertise, got.Witness, err, tt.want.Listen, tt.want.Advertise)
		}
	}
	if err := os.WriteFile(filepath.Join(dir, node.FilePlace), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := (&node.Config{DataDir: dir}).SettlePlace(); err == nil || !strings.Contains(err.Error(), "is damaged") {
		t.Errorf("a damaged file: %v", err)
	}
}
