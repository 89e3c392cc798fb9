//go:build lab

package cluster_test

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const powerHostConfig = `
host_commands = true
timing = "slow"
watchdog {}
failover {
  profile = "slow"
  lease   = "20s"
}
`

// powerPause leaves the CPU to the emulated host between two polls.
const powerPause = 2 * time.Second

var joinToken = regexp.MustCompile(`debvisor join (\S+)@`)

// powerSite has an emulated host, host2, and two simulated nodes beside it.
type powerSite struct {
	*harness.Cluster
	host stockHost
}

func (s powerSite) wants(status int, command string) string {
	t := s.host.t
	t.Helper()
	words := append(append(s.host.Beside(), harness.Binary(t)), strings.Fields(command)...)
	r := harness.RunProgram(t, s.Env, words[0], words[1:]...)
	if status >= 0 && r.Status != status {
		t.Fatalf("want status %d: %v", status, r)
	}
	return r.Stdout + r.Stderr
}

func (s powerSite) until(command, want string) (out string) {
	s.host.t.Helper()
	harness.Until(s.host.t, stockPatience, command+" shows "+want, func() (bool, string) {
		harness.Pause(powerPause)
		out = s.wants(-1, command)
		return strings.Contains(out, want), out
	})
	return out
}

func (s powerSite) monitor(command string) {
	if err := s.host.Monitor(command); err != nil {
		s.host.t.Fatal(err)
	}
}

func startPowerSite(t *testing.T) powerSite {
	h := withBinary(t, lab.StartPowerHost(t))
	dir := t.TempDir()
	key := filepath.Join(dir, "admin.key")
	c := harness.Own(t, dir, "DEBVISOR_ADDR=10.0.0.254:7441", "DEBVISOR_KEY_FILE="+key,
		"DEBVISOR_CACERT="+filepath.Join(dir, "node1", "data", "ca.pem"))
	s := powerSite{c, h}
	join := func() string {
		return "join " + joinToken.FindStringSubmatch(s.wants(0, "node token"))[1] + "@10.0.0.254:7441"
	}
	for i, first := range []func() string{func() string { return "init --key-file " + key }, join} {
		n := c.Add(fmt.Sprint("node", i+1), fmt.Sprint("10.0.0.254:", 7441+i), h.Beside()...)
		s.wants(0, first()+" "+strings.Join(place(n), " "))
		n.Append("timing = \"slow\"\n")
		n.Start()
		s.until("node show "+n.Name+" -o json", `"live"`)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.wants(-1, "node show host2"), s.wants(-1, "node log host2"))
		}
	})
	for _, unit := range []string{"debvisor.service", "debvisor-supervisor.service"} {
		h.put(filepath.Join(harness.Root(t), "docs", "deployment", unit), "/etc/systemd/system/"+unit)
	}
	h.write("/etc/debvisor/agent.hcl", strings.NewReader(powerHostConfig))
	h.write("join", strings.NewReader(join()))
	h.must("virsh capabilities >/dev/null; debvisor $(cat join) --advertise 10.0.0.2:7443")
	h.must("systemctl enable --now debvisor-supervisor debvisor")
	return s
}

// fence runs the test without a time limit on the command, because the host has to boot.
func (s powerSite) fence(status int, want string) {
	t := s.host.t
	t.Helper()
	s.until("selftest --fence host2", "not confirmed")
	words := append(s.host.Beside(), harness.Binary(t), "selftest", "--fence", "host2", "--yes")
	p := harness.StartProcess(t, filepath.Join(t.TempDir(), "log"), s.Env, words[0], words[1:]...)
	if p.Exit(t, stockPatience) != status || !strings.Contains(p.Log(), want) {
		t.Errorf("want status %d and %q", status, want)
	}
	t.Log(p.Log())
}

func TestResetAndPowerOffOnDebian(t *testing.T) {
	s := startPowerSite(t)
	step := func(name string, run func(powerSite)) bool {
		return t.Run(name, func(t *testing.T) { run(powerSite{s.Cluster, stockHost{s.host.StockHost, t}}) })
	}
	if step("reset", powerSite.testResets) {
		step("off", powerSite.testPowerOff)
	}
}

func (s powerSite) testResets() {
	s.until("selftest --fence host2", "not confirmed")
	const theirs = `<domain type="qemu"><name>theirs</name><memory>65536</memory><os><type>hvm</type></os></domain>`
	s.host.write("theirs.xml", strings.NewReader(theirs))
	s.host.must("virsh define theirs.xml")
	s.until("selftest --fence host2", "has unmanaged VMs")
	s.host.must("virsh undefine theirs")

	s.monitor("watchdog_action none")
	s.fence(1, "was not reset by its watchdog")
	s.host.until("! grep -q stopped /proc/$(systemctl show --value -p MainPID debvisor-supervisor)/status")
	s.monitor("watchdog_action reset")
	s.fence(0, "the watchdog reset the host")
}

// testPowerOff also checks that the host has its watchdog after the boot.
func (s powerSite) testPowerOff() {
	t := s.host.t
	s.wants(0, "vm create web --memory 64MiB --network none --node node1")
	s.until("selftest --fence host2", "not confirmed")
	t.Log(s.wants(0, "cluster shutdown --yes"))
	harness.Until(t, stockPatience, "the host is off", func() (bool, string) { return s.host.HasPoweredOff(), "" })
	s.until("vm list", "stopped")
	s.monitor("system_reset\ncont")
	s.until("vm list", "running")
	s.until("selftest --fence host2", "not confirmed")
}
