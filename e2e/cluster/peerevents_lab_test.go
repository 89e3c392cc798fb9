//go:build lab

package cluster_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const exitTemporary = 75 // EX_TEMPFAIL

func TestPeerLeasesOutlastStalledSystemDisks(t *testing.T) {
	withBothProfiles(t, peerHost{mountDisk: mountSystemDisk}, func(s *peerSite) {
		s.harmless("disk", func() { s.disksStall(20*time.Second, s.follower()) })
		s.harmless("leader-disk", func() { s.disksStall(20*time.Second, s.index(s.Leader())) })
		s.harmless("disks", func() { s.disksStall(10*time.Second, 0, 1, 2) })
		s.duringMaintenance("maintenance-disk", func(follower int) { s.disksStall(10*time.Second, follower) })
	})
}

// mountSystemDisk gives a data directory a file system of its own, on a loop device.
func mountSystemDisk(t *testing.T, dataDir string) {
	t.Helper()
	dir := t.TempDir()
	shellIn(t, dir, "truncate -s 4G disk; mkfs.ext4 -q disk")
	shellIn(t, dir, fmt.Sprintf("mkdir -p %s; mount -o loop disk %[1]s", dataDir))
	t.Cleanup(func() { shellIn(t, dir, "umount --lazy "+dataDir) })
	shellIn(t, dataDir, "rmdir lost+found; chmod 700 .")
}

// disksStall blocks all writes to the system disks of some hosts for a while.
func (s *peerSite) disksStall(stall time.Duration, hosts ...int) {
	s.t.Helper()
	s.freezeDisks(stall, hosts)
	for _, i := range hosts {
		s.awaitAgent(s.Nodes[i])
	}
}

// awaitAgent restarts an agent that has exited because of its disk, as its unit does.
func (s *peerSite) awaitAgent(n *harness.Node) {
	s.t.Helper()
	harness.Until(s.t, time.Minute, n.Name+" responds", func() (bool, string) {
		select {
		case <-n.Process().Ended():
			if status := n.Process().Exit(s.t, 0); status != exitTemporary {
				s.t.Fatalf("%s has exited with status %d", n.Name, status)
			}
			harness.Pause(agentRestart)
			n.Start()
		default:
		}
		_, err := n.Status(time.Second)
		return err == nil, fmt.Sprint(err)
	})
}

func (s *peerSite) freezeDisks(stall time.Duration, hosts []int) {
	s.t.Helper()
	for _, i := range hosts {
		dir := s.Nodes[i].DataDir()
		shellIn(s.t, dir, "mountpoint -q .; fsfreeze --freeze .") // never the file system of the machine that runs the test
		defer shellIn(s.t, dir, "fsfreeze --unfreeze .")
	}
	harness.Pause(stall)
}
