//go:build lab

package cluster_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	conditionNotSetUp = "ha_not_set_up"

	setUpHA       = "debvisor cluster setup-ha --yes"
	servicePIDs   = "systemctl show --value -p MainPID debvisor debvisor-supervisor"
	watchdogArmed = "grep -x active /sys/class/watchdog/watchdog0/state"
	bootID        = "cat /proc/sys/kernel/random/boot_id"
)

// mixedSite is the cluster of lab.StartMixedCluster.
type mixedSite struct {
	t       *testing.T
	first   stockHost // a container, which runs the CLI
	machine stockHost // has Intel's watchdog
	third   stockHost // a container
}

// TestTheTutorialSetsUpIntelsWatchdogOnDebian follows the tutorial on a machine that has no configuration file.
func TestTheTutorialSetsUpIntelsWatchdogOnDebian(t *testing.T) {
	lab.Require(t)
	u := newStockTutorial(t, lab.StartMixedCluster, lab.TinyGuestFor(t).Disk)
	s := mixedSite{t, u.hosts[0], u.hosts[1], u.hosts[2]}
	s.machine.must(quickAppArmor)
	s.machine.must("test ! -e /etc/debvisor/agent.hcl")
	u.reader.followUntil("## 4. Back it up")
	s.awaitIntelFencing()

	s.first.must("debvisor vm list | grep node2 || debvisor vm migrate web --to node2")
	s.first.until("debvisor vm list -o wide | grep 'web *running .* node2 .* yes'")
	hasText(t, s.machine.must("cat /proc/$("+qemuPID+")/attr/current"), "(enforce)")

	s.first.must("debvisor node drain node2")
	boot := s.machine.must(bootID)
	s.first.until("debvisor selftest --fence node2 2>&1 | grep 'not confirmed'")
	t.Log(s.first.must("debvisor selftest --fence node2 --yes"))
	if s.machine.until(bootID) == boot {
		t.Error("the machine has not rebooted")
	}
	s.first.must("debvisor node uncordon node2")
	s.awaitIntelFencing()
}

// TestHAIsSetUpLaterOnDebian starts with a cluster that was created without --ha. Its third node allows no host commands.
func TestHAIsSetUpLaterOnDebian(t *testing.T) {
	s := startSiteWithoutHA(t)
	hosts := []stockHost{s.first, s.machine, s.third}
	guests := onEach(hosts, qemuPID)
	offer := s.awaitCondition(conditionNotSetUp, "", api.ConditionUnknown)
	hasText(t, offer.Advice.Command, "debvisor cluster setup-ha")

	s.failOnEachHost()
	t.Log(s.first.must(setUpHA)) // the third host has no watchdog, and its agent has started its supervisor
	s.awaitIntelFencing()

	services := onEach(hosts, servicePIDs)
	t.Log(s.first.must(setUpHA))
	if now := onEach(hosts, servicePIDs); now != services {
		t.Errorf("a repeated setup has restarted services: they were\n%s\nand are now\n%s", services, now)
	}
	if now := onEach(hosts, qemuPID); now != guests {
		t.Errorf("the guests were\n%s\nand are now\n%s", guests, now)
	}
	s.changeTiming()
}

func startSiteWithoutHA(t *testing.T) mixedSite {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	var hosts []stockHost
	for _, host := range lab.StartMixedCluster(t, packageRelations(t, deb)) {
		h := stockHost{host, t}
		hosts = append(hosts, h)
		h.until("true")
		h.put(deb, "debvisor.deb")
		h.must("dpkg --install debvisor.deb")
	}
	t.Cleanup(func() { showStockLogs(t, hosts) })
	s := mixedSite{t, hosts[0], hosts[1], hosts[2]}
	const start = " && systemctl enable --now debvisor"
	s.machine.must(quickAppArmor)
	s.first.must("debvisor init --host-commands --key-file /root/admin.key >/dev/null" + start)
	s.first.write("session", strings.NewReader(
		"export DEBVISOR_ADDR=10.0.0.1:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/admin.key"))
	for h, flags := range map[stockHost]string{s.machine: "--host-commands", s.third: ""} {
		token := joinToken.FindStringSubmatch(s.first.until("debvisor node token"))[1]
		h.write("token", strings.NewReader(token)) // scripts are logged
		h.must("debvisor join $(cat token)@10.0.0.1 " + flags + start)
	}
	for _, h := range hosts {
		s.awaitNode(h, "has a hypervisor", func(n api.Node) bool { return n.Voter && n.Hypervisor.Healthy })
		s.first.must("debvisor vm create on-" + h.Name + " --memory 64MiB --network none --no-wait --node " + h.Name)
		s.first.until("debvisor vm list | grep '^on-" + h.Name + " *running'")
	}
	return s
}

// failOnEachHost gives each host with host commands an obstacle, and removes that once the setup has stopped at it.
func (s mixedSite) failOnEachHost() {
	fail := func(node, cause string) {
		out := s.first.must("! " + setUpHA)
		s.t.Log(out)
		_, failure, _ := strings.Cut(out, "error: task ")
		hasText(s.t, failure, "node/"+node, cause)
	}
	s.first.must("systemctl mask --now debvisor-supervisor")
	s.machine.must("echo RuntimeWatchdogSec=60 >>/etc/systemd/system.conf; systemctl daemon-reexec")
	s.machine.until(watchdogArmed)
	hasText(s.t, s.machine.must("! debvisor local setup-ha"), "RuntimeWatchdogSec=off")
	fail("node2", "RuntimeWatchdogSec=off")
	s.machine.must("sed -i s/RuntimeWatchdogSec=60/RuntimeWatchdogSec=off/ /etc/systemd/system.conf; systemctl daemon-reexec")
	fail("node1", "masked") // the leader comes last
	s.first.must("systemctl unmask debvisor-supervisor")
}

// changeTiming gives the first node a watchdog that is slower than its timing, and a VM under its lease.
func (s mixedSite) changeTiming() {
	s.first.must("debvisor vm stop on-node1 --force; debvisor vm delete on-node1 --yes") // it is pinned
	for _, h := range []stockHost{s.first, s.third} {
		h.must("mkdir -p /etc/debvisor; echo '" + stockWatchdog + "' >>/etc/debvisor/agent.hcl")
	}
	s.third.must("debvisor local setup-ha")
	s.awaitNode(s.third, "has watchdog fencing", hasLeaseGuard)
	s.first.must("systemctl restart debvisor-supervisor debvisor")
	s.awaitNode(s.first, "has watchdog fencing", hasLeaseGuard)
	s.first.must("touch /nas/.debvisor-shared; debvisor pool create nas --path /nas --shared --node node1 --node node3")
	s.first.must("debvisor vm create web --memory 64MiB --disk 16MiB --pool nas --network none --ha lease")
	s.first.must("debvisor vm list | grep '^web .*node1' || debvisor vm migrate web --to node1")
	s.t.Log(s.awaitCondition(api.EventWatchdogMismatch, "node1", api.ConditionFailing).Reason)
	s.first.until("debvisor cluster setup-ha --plan | grep 'node1 will.*its VMs keep running'")
	started := s.first.must(qemuPID)

	s.t.Log(s.first.must(setUpHA))
	s.awaitCondition(api.EventWatchdogMismatch, "node1", api.ConditionOK)
	s.awaitNode(s.first, "is uncordoned", func(n api.Node) bool { return !n.Unschedulable })
	s.first.until("debvisor vm list -o wide | grep '^web *running .* node1 .* yes'")
	if now := s.first.must(qemuPID); now != started {
		s.t.Errorf("the VM was restarted or migrated: it had the process %s and has %s", started, now)
	}
}

// awaitIntelFencing waits until the machine has the fastest timing that is safe with its watchdog, and peer leases work.
func (s mixedSite) awaitIntelFencing() {
	s.t.Helper()
	s.awaitNode(s.machine, "has watchdog fencing and three guarantors", func(n api.Node) bool {
		timed := n.Failover.Lease == 5*time.Second && n.Failover.Watchdog == 6*time.Second && n.Failover.Expiry == 12*time.Second
		return timed && hasLeaseGuard(n) && len(n.PeerLease.Guarantors) == 3
	})
	hasText(s.t, s.machine.must(watchdogArmed+"; cat /etc/debvisor/agent.hcl"), `identity = "iTCO_wdt"`)
	for _, code := range []string{api.EventWatchdogMismatch, api.EventPeerLeaseDegraded} {
		s.t.Log(s.awaitCondition(code, s.machine.Name, api.ConditionOK).Reason)
	}
}

func hasLeaseGuard(n api.Node) bool {
	return n.Lease == api.NodeLive && n.Absence == nil && n.Guard(api.HALease) != ""
}

func (s mixedSite) awaitNode(h stockHost, what string, holds func(api.Node) bool) {
	s.t.Helper()
	(&stockPeers{t: s.t, plain: s.first}).await(h, what, holds)
}

// awaitCondition takes any object if name is empty.
func (s mixedSite) awaitCondition(code, name, state string) (found api.Condition) {
	s.t.Helper()
	harness.Until(s.t, stockPatience, code+" of "+name+" is "+state, func() (bool, string) {
		out := s.first.until("debvisor health --all -o json 2>/dev/null | grep .")
		var conditions []api.Condition
		if err := json.Unmarshal([]byte(out), &conditions); err != nil {
			s.t.Fatalf("%v\n%s", err, out)
		}
		for _, found = range conditions {
			if found.Code == code && (name == "" || found.Name == name) {
				return found.State == state, found.Reason
			}
		}
		return false, out
	})
	return found
}

// onEach returns the output of a script on each host in turn.
func onEach(hosts []stockHost, script string) (out string) {
	for _, h := range hosts {
		out += h.must(script)
	}
	return out
}
