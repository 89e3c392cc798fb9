//go:build lab

package cluster_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const (
	nextVersion = "0.0.0~test3"
	agentPID    = "systemctl show --value -p MainPID debvisor"
	hostBootID  = "cat /proc/sys/kernel/random/boot_id"

	// signRepository takes the directory and the package.
	signRepository = `export GNUPGHOME=$(mktemp -d); trap 'gpgconf --kill all; rm -rf $GNUPGHOME' EXIT
gpg --batch --passphrase '' --quick-generate-key lab ed25519 sign never
packaging/apt-repository.sh "$0/apt" lab "$1" && tar -C "$0" -cf "$0/apt.tar" apt`
	addRepository = "echo 'deb [signed-by=/nas/apt/debvisor.asc] file:/nas/apt stable main' >/etc/apt/sources.list"
)

// node1 has a guest under its lease, node2 has an ordinary one and runs the CLI, and node3 is a witness.
func TestAClusterUpdatesItselfFromItsRepository(t *testing.T) {
	s := startStockPeers(t)
	cli := s.plain
	cli.must(`test "$DEBVISOR_ADDR" = 10.0.0.2:7443`)
	hasText(t, cli.until("debvisor node log node1 --source libvirt | grep -i libvirt"), "systemd")
	cli.refuses("debvisor node log node1 --boot previous", "previous boot")
	cli.until("debvisor node reboot node1 --plan | grep host_commands")
	hosts := []stockHost{s.guarded, s.plain, s.witness}
	for _, h := range hosts {
		h.must(": >/etc/apt/sources.list; echo 'host_commands = true' >>/etc/debvisor/agent.hcl; systemctl restart debvisor")
	}
	cli.until("debvisor upgrade refresh")
	cli.must("debvisor pool create nas --path /nas --shared --node node1")
	cli.must("debvisor vm create leased --memory 64MiB --disk 16MiB --pool nas --ha lease --node node1")
	cli.must("debvisor vm create plain --memory 64MiB --disk 16MiB --node node2")

	cli.refuses("debvisor upgrade start --unmovable shutdown", "no apt repository")
	dir := t.TempDir()
	hostCommand(t, "bash", "-ec", signRepository, dir, buildPackage(t, nextVersion))
	cli.put(filepath.Join(dir, "apt.tar"), "apt.tar")
	cli.must("tar -C /nas -xf apt.tar")
	for _, h := range hosts {
		h.must(addRepository)
	}
	s.upgradeFromRepository(hosts)
	s.rebootGuarded()
	s.pageThroughJournal()
}

func (s *stockPeers) upgradeFromRepository(hosts []stockHost) {
	cli := s.plain
	hasText(s.t, s.shown("debvisor upgrade refresh"), nextVersion, "debvisor upgrade start")
	cli.until("debvisor upgrade start --plan >plan && ! grep drained plan")
	survivors := func() string {
		return cli.must(qemuPID+"; "+supervisorPID) + s.guarded.must(qemuPID+"; "+supervisorPID) + s.witness.must(supervisorPID)
	}
	before := survivors()

	// A held package stops the upgrade at its node, whichever turn that has.
	s.guarded.must("apt-mark hold debvisor")
	cli.refuses("debvisor upgrade start", "Held packages")
	if n := s.node(s.guarded); n.Version != newVersion || n.Unschedulable {
		s.t.Errorf("node1 runs %s, cordoned: %t", n.Version, n.Unschedulable)
	}
	s.guarded.must("apt-mark unhold debvisor")

	// Without peer leases, the package leaves the old agent running for its guest, and an upgrade would need a drain.
	cli.must("debvisor cluster set --peer-leases=false --yes")
	s.await(s.guarded, "has no guarantors", func(n api.Node) bool { return len(n.PeerLease.Guarantors) == 0 })
	agent := s.guarded.must(agentPID)
	hasText(s.t, s.guarded.must("apt-get install --yes debvisor"), "the old agent still runs", "peer leases are off")
	hasText(s.t, s.guarded.must(agentPID), agent)
	cli.refuses("debvisor upgrade start", "leased")
	s.turnOn()

	s.shown("debvisor upgrade start")
	for _, h := range hosts {
		if n := s.node(h); n.Version != nextVersion || n.Unschedulable {
			s.t.Errorf("%s runs %s, cordoned: %t", h.Name, n.Version, n.Unschedulable)
		}
	}
	if after := survivors(); after != before {
		s.t.Errorf("the guests and the supervisors were\n%s\nand are now\n%s", before, after)
	}
	cli.must("debvisor vm list | grep '^leased *running'")
}

func (s *stockPeers) rebootGuarded() {
	boot := s.guarded.must(hostBootID)
	s.plain.refuses("debvisor node reboot node1", "leased")
	s.shown("debvisor node reboot node1 --unmovable shutdown")
	if s.guarded.until(hostBootID) == boot {
		s.t.Error("node1 has not rebooted")
	}
	s.plain.must("debvisor vm list | grep '^leased *running'")
	hasText(s.t, s.shown("debvisor node log node1 --boot previous --tail 15"), "Stopped debvisor.service")
}

func (s *stockPeers) pageThroughJournal() {
	read := func(flags string) (page api.NodeJournal) {
		if err := json.Unmarshal([]byte(s.plain.must("debvisor node log node1 -o json --boot previous "+flags)), &page); err != nil {
			s.t.Fatal(err)
		}
		return page
	}
	whole := read("--tail 500")
	var paged []api.JournalLine
	for page := read("--tail 9"); ; page = read(fmt.Sprintf("--tail 9 --before '%s'", page.Older)) {
		paged = append(page.Lines, paged...)
		if page.Older == "" {
			break
		}
	}
	if len(paged) < 20 || !slices.Equal(paged, whole.Lines) {
		s.t.Errorf("the pages have %d lines, and differ from the %d of one request", len(paged), len(whole.Lines))
	}
	if !slices.ContainsFunc(paged, func(l api.JournalLine) bool { return strings.Contains(l.Message, "debvisor-supervisor") }) {
		s.t.Error("the supervisor is missing")
	}
	s.shown("debvisor node log node1 --source kernel --tail 3") // the journal of a container has no kernel messages
	s.guarded.must("systemctl stop debvisor")
	s.plain.refuses("debvisor node log node1 --source kernel", "unreachable")
}

// shown runs a command, and logs its output.
func (s *stockPeers) shown(command string) string {
	s.t.Helper()
	out := s.plain.must(command)
	s.t.Log("\n" + out)
	return out
}
