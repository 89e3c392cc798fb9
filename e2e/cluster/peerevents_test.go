//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const bigFileVMs = 1000

const bigFileVM = `vm "many%d" {
  cpus   = 1
  memory = "64MiB"
  disk "root" {
    size = "4MiB"
    pool = "nas"
  }
}
`

// TestPeerLeasesOutlastTroubleInAgents has the events that concern only the agents. Stalled disks need loop devices, and are in the lab.
func TestPeerLeasesOutlastTroubleInAgents(t *testing.T) {
	t.Parallel()
	withBothProfiles(t, peerHost{}, func(s *peerSite) {
		s.harmless("crash", func() { s.agentsDown(agentRestart, s.index(s.Leader())) })
		s.harmless("typo", func() { s.agentsDown(time.Minute, s.follower()) })
		s.harmless("hang", func() { s.agentHangs(20*time.Second, s.follower()) })
		s.harmless("bug", func() { s.agentsDown(30*time.Second, 0, 1, 2) })
		s.duringMaintenance("maintenance-crash", func(follower int) { s.agentsDown(agentRestart, follower) })
		s.supervisorsAreSmall()
	})
}

func TestPeerLeasesOutlastALargeFile(t *testing.T) {
	t.Parallel()
	withBothProfiles(t, peerHost{}, func(s *peerSite) {
		s.harmless("big-file", s.applyBigFile)
		s.supervisorsAreSmall()
	})
}

func TestPeerLeasesEndWithTheLinkOrThePower(t *testing.T) {
	t.Parallel()
	withBothProfiles(t, peerHost{}, func(s *peerSite) {
		s.switchRestarts()
		s.linkFlaps()
		leader, follower, third := s.roles()
		others := s.record("power", leader, third)
		s.failsOverInTime("power", follower, s.powerOff)
		unharmed(others)
	})
}

func (s *peerSite) agentHangs(hang time.Duration, i int) {
	s.Nodes[i].Stop()
	harness.Pause(hang)
	s.Nodes[i].Continue()
}

// applyBigFile returns when all VMs of the file run.
func (s *peerSite) applyBigFile() {
	s.t.Helper()
	var text strings.Builder
	for n := range bigFileVMs {
		fmt.Fprintf(&text, bigFileVM, n)
	}
	file := filepath.Join(s.t.TempDir(), "many.hcl")
	if err := os.WriteFile(file, []byte(text.String()), 0o600); err != nil {
		s.t.Fatal(err)
	}
	env := append(slices.Clone(s.Env), "DEBVISOR_TIMEOUT=150s") // six agents share the machine
	if r := harness.Run(s.t, env, "apply", "-f", file, "--yes", "--no-wait"); r.Status != 0 {
		s.t.Fatalf("apply has exited with status %d: %s", r.Status, r.Stderr[max(0, len(r.Stderr)-500):])
	}
	harness.Until(s.t, 5*time.Minute, "the VMs of the file run", func() (bool, string) {
		harness.Pause(2 * time.Second)
		list, err := client.Resource[api.Instance](s.client, api.KindInstance).All(s.t.Context(), client.ListOptions{})
		if err != nil {
			return false, err.Error()
		}
		started := 0
		for _, i := range list.Items {
			if i.State == api.InstanceRunning {
				started++
			}
		}
		return started == bigFileVMs+len(s.guests), fmt.Sprint(started, " run")
	})
}

func (s *peerSite) linksDown(down time.Duration, hosts ...int) {
	s.t.Helper()
	for _, i := range hosts {
		s.isolate(i)
	}
	harness.Pause(down)
	for _, i := range hosts {
		s.heal(i)
	}
}

// switchRestarts cuts all cluster links for longer than the expiry time. The pool stays reachable, so all guests resume.
func (s *peerSite) switchRestarts() {
	s.t.Helper()
	before := s.record("switch")
	s.linksDown(40*time.Second, 0, 1, 2)
	s.awaitReady()
	resumed(before)
}

// linkFlaps cuts one host off for longer than the expiry time of the default profile, and shorter than that of the slow one.
func (s *peerSite) linkFlaps() {
	s.t.Helper()
	const down = 12 * time.Second
	leader, follower, third := s.roles()
	cut := s.record("flap", follower)
	others := s.record("flap", leader, third)
	s.linksDown(down, follower)
	s.awaitReady()
	if down < s.times.Expiry {
		resumed(cut)
	} else {
		failedOver(cut)
	}
	unharmed(others)
	s.fillHosts()
}
