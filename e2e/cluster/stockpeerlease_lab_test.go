//go:build lab

package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// A container has no watchdog device.
	stockWatchdog = "watchdog {\n  simulated = \"10s\"\n  ends = \"/sys/fs/cgroup/system.slice\"\n}\n"
	stockProfile  = "failover {\n  profile = \"slow\"\n}\n"
	stockPeerPort = 7444

	typoPhase     = 20 * time.Second // more than two leases
	supervisorPID = "systemctl show --value -p MainPID debvisor-supervisor"
	supervisorLog = "journalctl -u debvisor-supervisor"
)

// stockPeers is three Debian hosts with the shipped units and peer leases.
type stockPeers struct {
	t       *testing.T
	guarded stockHost // has a watchdog, and the guest
	plain   stockHost // has no watchdog, and runs the CLI
	witness stockHost
}

func TestAGuestOutlivesATypoOnDebian(t *testing.T) {
	s := startStockPeers(t)
	s.plain.must("debvisor pool create nas --path /nas --shared --node node1")
	s.plain.must("debvisor vm create web --memory 64MiB --disk 16MiB --pool nas --ha lease --node node1")
	s.turnOn()
	processes := s.guarded.must(qemuPID + "; " + supervisorPID)
	epoch := s.node(s.guarded).Epoch

	// Together with its own, one promise is a majority. Each of the others must give it alone.
	s.restartWithATypo()
	for _, muted := range [][]stockHost{nil, {s.plain}, {s.witness}} {
		s.dropPromisesOf(muted...)
		s.wantRunningFor(typoPhase)
	}
	if n := s.node(s.guarded); !n.Unmanaged() {
		t.Errorf("node1 is not unmanaged: it is %s, %+v", n.Lease, n.Absence)
	}
	s.dropPromisesOf()

	s.guarded.must("sed -i /^lisen/d /etc/debvisor/agent.hcl && systemctl restart debvisor")
	s.awaitGuarantors()
	s.plain.until("debvisor vm list | grep '^web *running'")
	s.plain.must("debvisor vm pause web && debvisor vm resume web") // the new agent manages the guest
	s.wantRunningFor(typoPhase / 2)
	if now := s.guarded.must(qemuPID + "; " + supervisorPID); now != processes {
		t.Errorf("the guest and the supervisor were\n%s\nand are now\n%s", processes, now)
	}
	if now := s.node(s.guarded).Epoch; now != epoch {
		t.Errorf("node1 had epoch %d, and has %d", epoch, now)
	}

	// Without any promise, the same typo does harm.
	s.dropPromisesOf(s.plain, s.witness)
	s.restartWithATypo()
	s.guarded.until(supervisorLog + " | grep '" + freezeLogged + "'")

	for _, h := range []stockHost{s.plain, s.witness} {
		h.must("dpkg --purge debvisor")
		h.must(fmt.Sprintf(`test "$(%s)" = 0 && test -z "$(ss -Hlun sport = %d)"`, supervisorPID, stockPeerPort))
	}
}

func startStockPeers(t *testing.T) *stockPeers {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	var hosts []stockHost
	for _, host := range lab.StartStockCluster(t, packageRelations(t, deb)) {
		h := stockHost{host, t}
		hosts = append(hosts, h)
		h.until("touch /nas/.debvisor-shared")
		h.put(deb, "debvisor.deb")
		h.must("dpkg --install debvisor.deb")
	}
	s := &stockPeers{t: t, guarded: hosts[0], plain: hosts[1], witness: hosts[2]}
	t.Cleanup(s.showLogs)
	const start = "systemctl enable --now debvisor-supervisor debvisor"
	s.plain.must("debvisor init --key-file /root/admin.key >/dev/null && " + start)
	s.plain.write("session", strings.NewReader(
		"export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/admin.key"))
	s.guarded.write("/etc/debvisor/agent.hcl", strings.NewReader(stockWatchdog+stockProfile))
	s.join(s.guarded, "")
	s.guarded.must(start)
	s.join(s.witness, "--witness")
	s.witness.must(start)
	s.await(s.guarded, "can run VMs under its lease", func(n api.Node) bool { return n.Hypervisor.Healthy && n.Guard(api.HALease) != "" })
	return s
}

func (s *stockPeers) join(h stockHost, flags string) {
	var answer struct{ Token string }
	if err := json.Unmarshal([]byte(s.plain.until("debvisor node token -o json 2>/dev/null "+flags)), &answer); err != nil {
		s.t.Fatal(err)
	}
	h.write("token", strings.NewReader(answer.Token)) // scripts are logged
	h.must("debvisor join $(cat token)@10.0.0.2 " + flags)
}

func (s *stockPeers) turnOn() {
	s.plain.must("debvisor cluster set --peer-leases")
	for _, h := range []stockHost{s.guarded, s.plain, s.witness} {
		s.await(h, "has its port", func(n api.Node) bool { return n.PeerLease.Port == stockPeerPort && n.PeerLease.Problem == "" })
	}
	s.awaitGuarantors()
}

func (s *stockPeers) awaitGuarantors() {
	s.await(s.guarded, "is managed, and has three guarantors", func(n api.Node) bool {
		return n.Lease == api.NodeLive && n.Absence == nil && len(n.PeerLease.Guarantors) == 3
	})
	harness.Pause(2 * firstPromisesAfter) // the slow profile renews half as often
}

func (s *stockPeers) node(h stockHost) (n api.Node) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.plain.until("debvisor node show -o json "+h.Name+" 2>/dev/null")), &n); err != nil {
		s.t.Fatal(err)
	}
	return n
}

func (s *stockPeers) await(h stockHost, what string, holds func(api.Node) bool) {
	s.t.Helper()
	harness.Until(s.t, 3*time.Minute, h.Name+" "+what, func() (bool, string) {
		n := s.node(h)
		return holds(n), fmt.Sprintf("%+v", n)
	})
}

func (s *stockPeers) restartWithATypo() {
	s.guarded.must(`echo 'lisen = "0.0.0.0:7443"' >>/etc/debvisor/agent.hcl`)
	s.guarded.must("! systemctl restart debvisor")
	s.guarded.must("systemctl is-failed debvisor")
}

// dropPromisesOf replaces the list of hosts whose supervisors the guest's host does not hear.
func (s *stockPeers) dropPromisesOf(hosts ...stockHost) {
	rules := []string{
		"add table inet muted", "flush table inet muted", "add chain inet muted input { type filter hook input priority 0; }",
	}
	for _, h := range hosts {
		rules = append(rules, fmt.Sprintf("add rule inet muted input ip saddr %s udp sport %d drop", h.Address, stockPeerPort))
	}
	s.guarded.must("nft -f - <<EOF\n" + strings.Join(rules, "\n") + "\nEOF")
}

func (s *stockPeers) wantRunningFor(d time.Duration) {
	s.t.Helper()
	harness.Pause(d)
	log := s.guarded.must(supervisorLog)
	harmed := slices.ContainsFunc([]string{freezeLogged, killLogged}, func(action string) bool { return strings.Contains(log, action) })
	if harmed {
		s.t.Fatalf("the guest was harmed:\n%s", log)
	}
	s.guarded.must("virsh list --state-running --name | grep .")
}

func (s *stockPeers) showLogs() {
	if !s.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, h := range []stockHost{s.guarded, s.plain, s.witness} {
		out, err := h.Run(ctx, "journalctl -n 40 -u debvisor; "+supervisorLog, nil)
		s.t.Logf("%s (%v):\n%s", h.Name, err, out)
	}
}
