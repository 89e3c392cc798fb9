//go:build lab

package cluster_test

import (
	"testing"
	"time"
)

// TestRealGuest boots the guest of the README on real libvirt daemons, and
// then breaks what is around it and the guest itself.
func TestRealGuest(t *testing.T) {
	t.Parallel()
	g := startGuests(t)
	c := g.Cluster
	foreign := g.defineForeign()

	r := c.Must("apply", "-f", firstVM(t))
	contains(t, r, "vm web is running on node")
	g.vm = waitRunning(t, g.conn, "web", time.Minute)
	t.Logf("applied in %v, on %s with %s", r.Took.Round(time.Millisecond), g.vm.Owner, g.vm.Acceleration)
	t.Logf("ready on its console after another %v", g.booted(t).Round(time.Millisecond))

	for _, step := range []struct {
		name string
		run  func(*testing.T)
	}{
		{"ItsDisplayIsShown", g.screens},
		{"RunsTheCommandsOfJobs", g.runsJobs},
		{"AgentKilledAdoptsTheGuest", g.agentKilled},
		{"KilledGuestIsStartedAgain", g.guestKilled},
		{"DaemonKilledKeepsTheGuest", g.daemonKilled},
		{"BootsFromADiscAndThenChangesIt", g.discs},
		{"SnapshotsAreTakenByThemselves", g.scheduled},
		{"WhatNobodyShouldGetIsRefused", g.refuses},
		{"SeesTheHardwareThatItWasGiven", g.another},
		{"DeleteRemovesDomainAndFiles", g.deleted},
		{"ANodeGoesForGood", g.removed},
		{"ManyAtOnce", g.many},
	} {
		if !t.Run(step.name, step.run) {
			return // what follows is about a guest in another state
		}
	}
	for i, id := range foreign {
		if d, err := g.daemon(i).DomainLookupByUUID(id); err != nil || d.Name != "not-ours" {
			t.Errorf("the domain of somebody else on node%d: %v, %v; want it untouched", i+1, d, err)
		}
	}
}

func TestDoctorSmokeBootsARealGuest(t *testing.T) {
	t.Parallel()
	contains(t, startGuests(t).Must("doctor", "--client", "--smoke"), "the guest wrote to its serial console")
}
