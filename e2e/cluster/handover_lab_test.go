//go:build lab

package cluster_test

import (
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// Under emulation, a supervisor needs many seconds to start.
	handOverWatchdog = 60 * time.Second
	handOverConfig   = "timing = \"slow\"\nwatchdog {}\nfailover {\n  profile = \"slow\"\n  lease = \"60s\"\n  watchdog = \"60s\"\n}\n"

	supervisorsArmed = supervisorLog + " | grep -c 'watchdog armed'"
	lastNumber       = "debvisor vm log web --tail 5 2>/dev/null | grep -Eo '[0-9a-f]{8}|!' | tail -n 1"
)

// handOverSite has a guest with HA that writes on the machine.
type handOverSite struct {
	mixedSite
	guest string // its process
	epoch uint64
}

func TestAGuestWritesThroughTheMaintenanceOfItsHostOnDebian(t *testing.T) {
	s := startHandOverSite(t)
	next := buildPackage(t, nextVersion)
	s.machine.put(next, "next.deb")

	agent, supervisor := s.machine.must(agentPID), s.machine.must(supervisorPID)
	s.handOver("dpkg --install next.deb")
	s.machine.until(agentPID + " | grep -vx -e 0 -e " + strings.TrimSpace(agent))
	s.awaitNode(s.machine, "runs the next release", func(n api.Node) bool { return n.Version == nextVersion })
	if now := s.machine.must(supervisorPID); now != supervisor {
		t.Errorf("the package has restarted the supervisor %s as %s, instead of reloading it", supervisor, now)
	}
	s.handOver("systemctl restart debvisor-supervisor debvisor")
	s.handOver("kill -9 $(" + supervisorPID + ")")

	s.handOver(`sed -i 's/watchdog = "60s"/watchdog = "70s"/; s/lease = "60s"/lease = "50s"/' /etc/debvisor/agent.hcl; ` +
		"debvisor local setup-ha")
	s.awaitNode(s.machine, "has its new timeouts", func(n api.Node) bool { return n.Failover.Lease == 50*time.Second })
	s.machine.until("grep -x 35 /sys/class/watchdog/watchdog0/timeout") // Intel's counts twice
	s.handOver(`sed -i 's/watchdog = "70s"/watchdog = "60s"/' /etc/debvisor/agent.hcl; debvisor local setup-ha`)
	s.awaitNode(s.machine, "has its former watchdog", func(n api.Node) bool { return n.Failover.Watchdog == handOverWatchdog })

	s.awaitPeerLease()
	s.machine.must("systemctl stop debvisor")
	s.handOver("echo 'lisen = 1' >>/etc/debvisor/agent.hcl; systemctl restart debvisor-supervisor; sleep 60; " +
		"sed -i /^lisen/d /etc/debvisor/agent.hcl; systemctl start debvisor")
	s.hangDuringHandOver()
}

func startHandOverSite(t *testing.T) *handOverSite {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	var hosts []stockHost
	for _, host := range lab.StartMixedCluster(t, packageRelations(t, deb)) {
		h := stockHost{host, t}
		hosts = append(hosts, h)
		h.until("true")
		h.put(deb, "debvisor.deb")
		h.must("dpkg --install debvisor.deb")
		h.write("/etc/debvisor/agent.hcl", strings.NewReader("timing = \"slow\"\n"))
	}
	t.Cleanup(func() { showStockLogs(t, hosts) })
	s := &handOverSite{mixedSite: mixedSite{t, hosts[0], hosts[1], hosts[2]}}
	const start = "systemctl enable --now debvisor"
	s.machine.must(quickAppArmor)
	s.machine.write("/etc/debvisor/agent.hcl", strings.NewReader(handOverConfig))
	s.first.must("debvisor init --key-file /root/admin.key >/dev/null && " + start)
	s.first.write("session", strings.NewReader(
		"export DEBVISOR_ADDR=10.0.0.1:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/admin.key"))
	for _, h := range []stockHost{s.third, s.machine} {
		token := joinToken.FindStringSubmatch(s.first.until("debvisor node token"))[1]
		h.write("token", strings.NewReader(token)) // scripts are logged
		h.must("debvisor join $(cat token)@10.0.0.1 && " + start)
	}
	s.awaitNode(s.machine, "has watchdog fencing", func(n api.Node) bool { return n.Hypervisor.Healthy && hasLeaseGuard(n) })

	dir := t.TempDir()
	assembleNumbers(t, dir, 16, 9)
	s.first.put(filepath.Join(dir, "numbers"), "numbers")
	s.first.must("debvisor image create numbers --format raw --file numbers")
	s.first.must("debvisor vm create web --image numbers --memory 64MiB --disk 8MiB --network none --ha lease --node node2 --no-wait")
	s.first.until(lastNumber + " | grep .")
	s.guest = s.machine.must(qemuPID)
	s.epoch = (&stockPeers{t: t, plain: s.first}).node(s.machine).Epoch
	return s
}

func (s *handOverSite) awaitPeerLease() {
	s.machine.until(`debvisor local vm list -o json | grep '"agent_needed": ""'`)
}

// handOver runs a script that replaces the supervisor, which must not touch the guest.
func (s *handOverSite) handOver(script string) {
	s.t.Helper()
	if _, err := s.machine.run("systemctl is-active debvisor", nil); err == nil {
		s.awaitPeerLease()
	}
	starts := strings.TrimSpace(s.machine.must(supervisorsArmed))
	s.t.Log(s.machine.must(script))
	s.machine.until("test $(" + supervisorsArmed + ") -gt " + starts)
	s.awaitPeerLease()
	s.machine.must(watchdogArmed + "; test $(systemctl show --value -p NFileDescriptorStore debvisor-supervisor) = 1")

	written := strings.TrimSpace(s.first.until(lastNumber + " | grep ."))
	s.first.until(lastNumber + " | grep -vx -e '!' -e " + written)
	log := s.machine.must(supervisorLog)
	epoch := (&stockPeers{t: s.t, plain: s.first}).node(s.machine).Epoch
	if strings.Contains(log, freezeLogged) || strings.Contains(log, killLogged) || s.machine.must(qemuPID) != s.guest || epoch != s.epoch {
		s.t.Fatalf("%s has harmed the guest, or ended epoch %d:\n%s", script, s.epoch, log)
	}
}

// hangDuringHandOver has successors hang. Each is killed shortly before the reset, which must not put that off.
func (s *handOverSite) hangDuringHandOver() {
	boot := s.machine.must(bootID)
	s.machine.must("mkdir -p /nas /run/systemd/system/debvisor-supervisor.service.d; mount -t 9p -o trans=virtio,cache=none vms /nas")
	s.machine.must(`printf '[Service]\nExecStart=\nExecStart=/usr/bin/timeout -s KILL 20 sleep infinity\n' ` +
		">/run/systemd/system/debvisor-supervisor.service.d/hang.conf; systemctl daemon-reload")
	s.machine.must(`systemd-run sh -c 'while :; do cut -d" " -f1 /proc/uptime >>/nas/alive; sleep 0.2; done'`)
	s.machine.must("systemctl restart debvisor-supervisor")
	ended := s.machine.must("systemctl show --value -p ExecMainStartTimestampMonotonic debvisor-supervisor")
	s.machine.until("test $(" + bootID + ") != " + strings.TrimSpace(boot))

	microseconds, _ := strconv.ParseFloat(strings.TrimSpace(ended), 64)
	seconds, _ := strconv.ParseFloat(strings.TrimSpace(s.first.must("tail -n 1 /nas/vms/alive")), 64)
	ran := time.Duration((seconds - microseconds/1e6) * float64(time.Second))
	s.t.Logf("NOTE: the host ran for %s after its supervisor had ended, with a watchdog of %s", ran, handOverWatchdog)
	if ran > handOverWatchdog || ran < handOverWatchdog/2 {
		s.t.Errorf("the host was reset after %s", ran)
	}
	s.first.until("debvisor vm list | grep '^web *running'")
}
