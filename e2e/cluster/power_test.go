//go:build e2e

package cluster_test

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// createTiers creates db, app and web with falling priorities on these nodes, and a VM that is off.
func (r *dcRegion) createTiers(nodes ...string) {
	for i, name := range []string{"db", "app", "web"} {
		r.do(fmt.Sprintf("vm create %s --memory 64MiB --disk 8MiB --node %s", name, nodes[i]))
		r.do(fmt.Sprintf("vm set %s --priority %d --restart-attempts 1", name, 30-10*i))
	}
	r.do("vm create idle --memory 64MiB --off")
}

func (r *dcRegion) reports(vm, state, reason string) {
	r.t.Helper()
	harness.Until(r.t, 2*time.Minute, vm+" is "+state+" "+reason, func() (bool, string) {
		i := r.instanceOf(vm)
		return i.State == state && strings.Contains(i.Reason, reason), i.State + " " + i.Reason
	})
}

func (r *dcRegion) startInOrder(since time.Time, vms ...string) {
	r.t.Helper()
	last := since
	for _, vm := range vms {
		harness.Until(r.t, 2*time.Minute, vm+" has started", func() (bool, string) {
			i := r.instanceOf(vm)
			return i.State == api.InstanceRunning && i.StartedAt.After(since), i.State + " " + i.Reason
		})
		started := r.instanceOf(vm).StartedAt
		if started.Before(last) {
			r.t.Errorf("%s started %v too early", vm, last.Sub(started))
		}
		last = started
	}
}

func (r *dcRegion) stopInOrder(vms ...string) {
	r.t.Helper()
	var last uint64
	for _, vm := range vms {
		r.reports(vm, api.InstanceStopped, "cluster resume")
		stopped := r.instanceOf(vm).Modified
		if stopped < last {
			r.t.Errorf("%s stopped too early", vm)
		}
		last = stopped
	}
}

func bootFile(n *harness.Node) string { return filepath.Join(n.DataDir(), "simulated-host", "boot-id") }

// cutPower ends all nodes with their guests, and makes their next start a boot.
func cutPower(t *testing.T, nodes []*harness.Node) {
	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		err := errors.Join(os.RemoveAll(filepath.Join(n.DataDir(), "sim", "domains")), os.MkdirAll(filepath.Dir(bootFile(n)), 0o700),
			os.WriteFile(bootFile(n), []byte(rand.Text()), 0o600))
		if err != nil {
			t.Fatal(err)
		}
	}
}

func returnPower(nodes ...*harness.Node) (at time.Time) {
	at = time.Now()
	for _, n := range nodes {
		n.Start()
	}
	for _, n := range nodes {
		n.Ready(time.Minute)
	}
	return at
}

func awaitPowerOff(t *testing.T, nodes ...*harness.Node) {
	for _, n := range nodes {
		harness.Until(t, time.Minute, n.Name+" powers off", func() (bool, string) {
			_, err := os.Stat(bootFile(n))
			return err == nil, ""
		})
	}
}

func TestPowerShutdownOutlastsItsLeaderAndEndsWithAHostMissing(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	r.createTiers("node3", "node2", "node1")
	contains(t, r.do("cluster shutdown --plan"), "after 2m at the latest: default/db")
	r.Wants(4, "cluster", "shutdown")
	r.do("cluster shutdown --keep-hosts --yes")
	r.stopInOrder("web", "app", "db")
	contains(t, r.Wants(1, "health"), "next: debvisor cluster resume")
	contains(t, r.do("cluster arm"), "cluster resume")
	resumed := time.Now()
	r.do("cluster resume")
	r.startInOrder(resumed, "db", "app", "web")

	leader := r.Leader()
	r.do("cluster shutdown --yes --no-wait")
	leader.Kill()
	r.Leader(r.Others(leader)...)
	returnPower(leader)
	contains(t, r.do("cluster shutdown --yes"), "node1 is not powered off")
	r.stopInOrder("web", "app", "db")
	awaitPowerOff(t, r.Nodes...)
	cutPower(t, r.Nodes)
	back := returnPower(r.Nodes[:2]...)
	r.reports("web", api.InstanceStarting, "higher priority")
	r.startInOrder(back, "app", "web")
	r.startInOrder(returnPower(r.Nodes[2]), "db")
}

func TestPowerReturnsToOneNodeBeforeItsStorage(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	r.createTiers("node1", "node1", "node1")
	r.do("cluster shutdown --yes")
	r.stopInOrder("web", "app", "db")
	awaitPowerOff(t, r.Nodes...)
	r.Nodes[0].Kill()
	r.startInOrder(returnPower(r.Nodes...), "db", "app", "web")

	r.do("vm set db --group shop")
	r.do("vm set app --group shop")
	r.do("vm set web --group shop")
	var root api.Volume
	decode(t, r.do("volume show db-root -o json"), &root)
	cutPower(t, r.Nodes)
	disk := filepath.Join(r.Nodes[0].DataDir(), "pools", "local", "volumes", root.ID+".qcow2")
	away := filepath.Join(r.Dir, "away")
	if err := os.Rename(disk, away); err != nil {
		t.Fatal(err)
	}
	back := returnPower(r.Nodes...)
	r.reports("db", api.InstanceStarting, "waiting for its storage")
	r.reports("app", api.InstanceStarting, "vm db of group shop")
	if err := os.Rename(away, disk); err != nil {
		t.Fatal(err)
	}
	r.startInOrder(back, "db", "app", "web")
}

func TestPowerShutdownKeepsItsDeadlineWithoutAQuorum(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 3)
	r.createTiers("node1", "node1", "node3")
	r.do("vm set db --shutdown-timeout 1h")
	r.Nodes[2].Kill()
	r.do("cluster shutdown --within 20s --yes --no-wait")
	r.Nodes[1].Kill()
	awaitPowerOff(t, r.Nodes[0])
	if local := r.do("local vm list --data-dir " + r.Nodes[0].DataDir()); strings.Count(local.Stdout, "stopped") != 2 {
		t.Errorf("guests still run: %v", local)
	}
	cutPower(t, r.Nodes)
	r.startInOrder(returnPower(r.Nodes...), "db", "app", "web")
}

func TestPowerCutPromotesNoStandbyOfASlowHost(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSupervised(t, nobody)
		r := &dcRegion{s.Cluster, t, "", s.Client(20 * time.Second)}
		r.do("vm create db --memory 64MiB --disk 8MiB --ha lease --standby-rpo 1h --standby-wait 0s")
		r.do("standby sync db")
		slow := s.index(s.Node(r.instanceOf("db").Owner))
		for _, reason := range []string{"then starts from its standby", "shut down cleanly"} {
			if reason == "shut down cleanly" {
				r.do("cluster shutdown --yes")
			}
			cutPower(t, s.Nodes)
			for i := range s.Nodes {
				s.pull(i)
			}
			back := time.Now()
			s.restore((slow + 1) % 3)
			s.restore((slow + 2) % 3)
			s.heal(slow)
			s.Nodes[(slow+1)%3].Ready(time.Minute)
			r.reports("db", api.InstancePending, reason)
			s.restore(slow)
			r.startInOrder(back, "db")
			if owner := r.instanceOf("db").Owner; owner != s.Nodes[slow].Name {
				t.Fatalf("db has moved to %s", owner)
			}
		}
	})
}

func TestPowerNeedsPermissionsOnAllVMsAndHosts(t *testing.T) {
	t.Parallel()
	r := startDC(t, "east", 1)
	r.do("vm create db --memory 64MiB")
	_, role, _ := strings.Cut(readFile(t, filepath.Join(harness.Root(t), "docs", "guide", "power.md")), "```hcl")
	role, _, _ = strings.Cut(role, "```")
	r.do("apply --yes -f " + r.inputFile(role))
	var key api.ShownSecret
	decode(t, r.do("key create ups --role ups -o json"), &key)
	env := []string{"DEBVISOR_ADDR=" + r.Nodes[0].Address, "DEBVISOR_CACERT=" + r.CAFile(), "DEBVISOR_KEY=" + key.Key}
	wants := func(status int, command string) {
		t.Helper()
		if got := harness.Run(t, env, strings.Fields(command)...); got.Status != status {
			t.Errorf("want status %d: %v", status, got)
		}
	}
	wants(5, "selftest --fence node1 --yes")
	wants(0, "cluster shutdown --yes")
	wants(5, "cluster resume")
	for _, verb := range []string{`"stop"`, `"execute"`} {
		r.do("apply --yes -f " + r.inputFile(strings.Replace(role, verb, `"read"`, 1)))
		wants(5, "cluster shutdown --yes")
	}
	wants(0, "cluster shutdown --yes --keep-hosts")
}
