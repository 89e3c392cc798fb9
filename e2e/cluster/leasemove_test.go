//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// TestGuestsUnderTheLeaseMove drains a host, and has hosts lost and cut off while a guest
// moves. What the guests write on a disk that all see says whether one ever ran twice.
func TestGuestsUnderTheLeaseMove(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := makeSupervised(t, patientHost)
		s.drained()
		s.agentDiesWhileMoving()
		s.destinationIsLostWhileMoving()
		s.cutWhileMoving()
	})
}

// drained moves a guest away while it runs.
func (s *supervised) drained() {
	s.t.Helper()
	i := s.follower()
	was := s.runOn(s.Nodes[i], "drained")
	s.Must("node", "drain", s.Nodes[i].Name)
	b := s.writes(was.Name, was.Gen+1, "")
	is := waitRunning(s.t, s.Client(10*time.Second), "drained", time.Minute)
	if is.Guard != api.HALease || is.Owner != b.host || !is.StartedAt.Equal(was.StartedAt) || is.Restarts != 0 {
		s.t.Fatalf("it was %+v and is %+v", was, is)
	}
	s.gone(i, was.Name)
	s.Must("node", "uncordon", s.Nodes[i].Name)
}

// moving has a guest of a host copied for about a minute, and returns where to.
func (s *supervised) moving(i int, name string) (was *api.Instance, to int) {
	s.t.Helper()
	was = s.runOn(s.Nodes[i], name)
	target := s.Others(s.Nodes[i])[0]
	if target == s.Leader() {
		target = s.Others(s.Nodes[i])[1]
	}
	s.Must("vm", "migrate", name, "--to", target.Name, "--bandwidth-limit", "1MiB", "--no-wait")
	c := s.Client(10 * time.Second)
	harness.Until(s.t, time.Minute, "the guest is copied", func() (bool, string) {
		all, err := client.Resource[api.Task](c, api.KindTask).All(context.Background(), client.ListOptions{})
		if err != nil {
			return false, err.Error()
		}
		for _, t := range all.Items {
			if t.Verb == api.TaskMigrate && strings.HasSuffix(t.Object, "/"+name) && strings.Contains(t.Step, "left of") {
				return true, ""
			}
		}
		return false, fmt.Sprint(len(all.Items), " tasks")
	})
	return was, s.index(target)
}

// agentDiesWhileMoving: its guest goes on, here or there.
func (s *supervised) agentDiesWhileMoving() {
	s.t.Helper()
	i := s.follower()
	was, _ := s.moving(i, "orphan")
	s.Nodes[i].Kill()
	s.Nodes[i].Start()
	s.writes(was.Name, was.Gen, "")
}

// destinationIsLostWhileMoving: the guest stays, and moves elsewhere.
func (s *supervised) destinationIsLostWhileMoving() {
	s.t.Helper()
	i := s.follower()
	was, to := s.moving(i, "stays")
	epoch := s.node(to).Epoch
	s.pull(to)
	b := s.writes(was.Name, was.Gen, s.Nodes[i].Name)
	if b.gen != was.Gen {
		s.t.Fatalf("it writes %+v, and was not to be started again", b)
	}
	s.restore(to)
	s.back(to, epoch)
}

// cutWhileMoving takes the source off the network until its VM runs elsewhere: what was
// there never goes on.
func (s *supervised) cutWhileMoving() {
	s.t.Helper()
	i := s.follower()
	was, _ := s.moving(i, "cutoff")
	epoch := s.node(i).Epoch
	s.isolate(i)
	s.writes(was.Name, was.Gen+1, "")
	s.heal(i)
	s.back(i, epoch)
	s.gone(i, was.Name)
	s.written(was.Name)
}
