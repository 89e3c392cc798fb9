//go:build lab

package cluster_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const packagedVersion = "1.3.1~test" // apt must take it for newer than the release

// furnishLastRelease gives the cluster a VM with HA, one with a standby, a snapshot, backups and a tenant.
const furnishLastRelease = `debvisor pool create nas --path /nas/vms --shared
debvisor backup-store create vault --url /nas/backups --recovery-key-out vault.key
debvisor tenant create shop
debvisor vm create idle --tenant shop --memory 64MiB --disk 16MiB --pool nas --network none --off
debvisor vm create web --memory 64MiB --disk 16MiB --pool nas --network none --ha lease
debvisor vm snapshot create web before
debvisor backup create web --store vault --name before
debvisor backup-policy create nightly --store vault --vm-names web --cron '0 2 * * *' --keep-daily 7
debvisor vm create db --memory 64MiB --disk 16MiB --network none --standby-rpo 1h
debvisor standby sync db`

// releasedSite is three Debian hosts with watchdogs, which were installed from the package of the last release.
type releasedSite struct {
	t     *testing.T
	hosts []stockHost
	cli   stockHost
	peers *stockPeers // reads the nodes
}

// TestAnHAGuestRunsThroughTheUpgradeBetweenReleases follows the upgrade guide, and then replaces the old supervisors.
func TestAnHAGuestRunsThroughTheUpgradeBetweenReleases(t *testing.T) {
	lab.Require(t)
	deb := buildPackage(t, packagedVersion)
	s := startReleasedSite(t, buildReleasedPackage(t, release6, "1.3.0"), packageRelations(t, deb))
	s.cli.must(furnishLastRelease)
	s.cli.until("debvisor vm list -o wide | grep '^web *running .* yes'")
	const startTime = "debvisor vm show web -o json | grep started_at"
	started := s.cli.must(startTime)

	s.cli.must("echo 'can''ary upgrade passphrase' >passphrase") // the command is logged, so it must not spell the marker of secrets
	s.cli.must("debvisor cluster backup --out before.backup --passphrase-file passphrase")
	for _, h := range s.hosts {
		s.upgradeByHand(h, deb)
	}
	s.cli.until("test $(debvisor upgrade status | grep -c '^node.*" + packagedVersion + "') = 3")
	s.cli.must("debvisor upgrade activate --yes")
	t.Log(s.cli.must("debvisor health || true"))

	t.Log(s.cli.must(setUpHA))
	for _, h := range s.hosts {
		s.peers.await(h, "has three guarantors", func(n api.Node) bool {
			return hasLeaseGuard(n) && n.PeerLease.Problem == "" && len(n.PeerLease.Guarantors) == 3 && !n.Unschedulable
		})
	}
	harness.Pause(2 * firstPromisesAfter)
	onEach(s.hosts, "systemctl kill --signal=SIGSTOP --kill-whom=main debvisor")
	harness.Pause(typoPhase)
	onEach(s.hosts, "systemctl kill --signal=SIGCONT --kill-whom=main debvisor")

	s.cli.until("debvisor vm list -o wide | grep '^web *running .* yes'")
	if now := s.cli.must(startTime); now != started {
		t.Errorf("the VM was restarted: it had %s and has %s", started, now)
	}
	// A kill in that log is no harm here: each migration ends with one of the process that the guest has left.
	if log := onEach(s.hosts, supervisorLog); strings.Contains(log, freezeLogged) {
		t.Errorf("the guest was frozen:\n%s", log)
	}
	s.cli.must("debvisor backup restore before --name restored --pool nas --yes")
	s.cli.must("debvisor backup create web --store vault; debvisor standby sync db; debvisor audit verify")
	s.cli.must("debvisor vm snapshot list web | grep before; debvisor vm start idle --tenant shop")
}

func startReleasedSite(t *testing.T, deb, relations string) releasedSite {
	s := releasedSite{t: t}
	for _, host := range lab.StartStockCluster(t, relations) {
		h := stockHost{host, t}
		s.hosts = append(s.hosts, h)
		h.until("touch /nas/vms/.debvisor-shared")
		h.put(deb, "old.deb")
		h.must("dpkg --install old.deb")
		h.write("/etc/debvisor/agent.hcl", strings.NewReader("host_commands = true\n"+stockWatchdog+stockProfile))
	}
	t.Cleanup(func() { showStockLogs(t, s.hosts) })
	s.cli = s.hosts[1]
	s.peers = &stockPeers{t: t, plain: s.cli}
	const start = "systemctl enable --now debvisor-supervisor debvisor"
	s.cli.must("debvisor init --key-file /root/admin.key >/dev/null && " + start)
	s.cli.write("session", strings.NewReader(
		"export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/admin.key"))
	for _, h := range []stockHost{s.hosts[0], s.hosts[2]} {
		s.peers.join(h, "")
		h.must(start)
	}
	for _, h := range s.hosts {
		s.peers.await(h, "can run VMs under its lease", func(n api.Node) bool { return n.Voter && n.Hypervisor.Healthy && hasLeaseGuard(n) })
	}
	return s
}

// upgradeByHand restarts the agent only if the package asks for it, and waits until the node is healthy.
func (s releasedSite) upgradeByHand(h stockHost, deb string) {
	agent := h.must(agentPID)
	h.put(deb, "new.deb")
	if out := h.must("apt-get install --yes ./new.deb"); strings.Contains(out, "the old agent still runs") {
		h.must("systemctl restart debvisor")
	}
	h.until(agentPID + " | grep -vx -e 0 -e " + strings.TrimSpace(agent))
	s.cli.until("test $(debvisor upgrade status | grep -c '^node.* ok$') = 3")
	s.peers.await(h, "is back", func(n api.Node) bool { return n.Hypervisor.Healthy && hasLeaseGuard(n) })
}
