//go:build e2e

package cluster_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakeboard"
	"github.com/debvisor/debvisor/e2e/measure"
)

// offWithin is when a VM runs elsewhere at the latest, once its host is confirmed to be off,
// on a machine that is not overloaded.
const offWithin = 5 * time.Second

// boarded is a site whose hosts have a management board each, which switches them.
type boarded struct {
	*supervised
	boards []*fakeboard.Redfish
}

// TestBoardsBringVMsBack has hosts that lose their power, hang, and have the wrong board.
// No VM waits for a person, not even one that nothing guards.
func TestBoardsBringVMsBack(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		s := &boarded{supervised: makeSupervised(t, patientHost)}
		password := filepath.Join(t.TempDir(), "password")
		if err := os.WriteFile(password, []byte(fakeboard.Password), 0o600); err != nil {
			t.Fatal(err)
		}
		s.Must("secret", "put", "boards/ops", "--file", password)
		for i := range s.Nodes {
			b := fakeboard.StartRedfishAt(t, "10.77.0.254", fakeboard.NewMachine(func(action string) {
				if action == api.BoardOff {
					s.pull(i)
				}
			}))
			b.Pretend(machineUUID(i))
			s.boards = append(s.boards, b)
			s.register(i, b)
		}
		s.wrongBoard()
		s.losesPower()
		s.hangs()
	})
}

// register declares the board of a node.
func (s *boarded) register(i int, b *fakeboard.Redfish) {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), "board.hcl")
	text := fmt.Sprintf("board %q {\n  driver      = \"redfish\"\n  address     = %q\n  user        = %q\n  secret      = secret(\"boards/ops\")\n  fingerprint = %q\n}\n",
		s.Nodes[i].Name, b.At(), fakeboard.User, b.Fingerprint())
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		s.t.Fatal(err)
	}
	s.Must("apply", "-f", file, "--yes")
}

// wrongBoard has a board that tells of another machine: it is refused, and nothing is
// switched.
func (s *boarded) wrongBoard() {
	s.t.Helper()
	i := s.follower()
	s.boards[i].Pretend(machineUUID(i + 7))
	r := s.Run("node", "power", s.Nodes[i].Name, "off", "--yes")
	if r.Status == 0 || !strings.Contains(r.Stderr, "belongs to a different host") || s.boards[i].Machine.Asked() > 0 {
		s.t.Fatalf("a machine was switched by the board of another:\n%v", r)
	}
	s.boards[i].Pretend(machineUUID(i))
	if r := s.Must("node", "power", s.Nodes[i].Name); !strings.Contains(r.Stdout, "host power is on") {
		s.t.Fatalf("the board says:\n%v", r)
	}
}

// plainOn makes a VM that nothing guards run on a node.
func (s *boarded) plainOn(i int, name string) (was *api.Instance) {
	s.t.Helper()
	s.onlyOn(s.Nodes[i], func() {
		s.Must("vm", "create", name, "--cpus", "1", "--memory", "64MiB")
		was = waitRunning(s.t, s.Client(10*time.Second), name, 2*time.Minute)
	})
	if was.Guard != "" || was.Owner != s.Nodes[i].Name {
		s.t.Fatalf("%s runs on %s under guard %q", name, was.Owner, was.Guard)
	}
	return was
}

// elsewhere waits until the VM runs on another host, and tells how long that took since the
// host was lost, and since it was confirmed to be off.
func (s *boarded) elsewhere(was *api.Instance, name string, lost time.Time) {
	s.t.Helper()
	c := s.Client(10 * time.Second)
	harness.Until(s.t, 3*time.Minute, name+" runs elsewhere", func() (bool, string) {
		i := instanceOf(s.t, c, name)
		return i != nil && i.Owner != was.Owner && i.State == api.InstanceRunning, fmt.Sprintf("%+v", i)
	})
	took := time.Since(lost)
	since := time.Since(s.confirmedOff(c, was.Owner))
	s.t.Logf("NOTE: %s runs elsewhere %v after its host was lost, %v after its board said that it is off (promised: %v, %s)",
		name, took.Round(10*time.Millisecond), since.Round(10*time.Millisecond), offWithin, measure.Verdict(since <= offWithin))
}

// confirmedOff is when the board of a node has said last that its machine is off.
func (s *boarded) confirmedOff(c *client.Client, node string) (at time.Time) {
	s.t.Helper()
	all, err := client.Resource[api.Task](c, api.KindTask).All(context.Background(), client.ListOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, t := range all.Items {
		var args api.BoardArgs
		if t.Verb == api.TaskPower && t.Object == node && t.Board != nil && t.Board.Power == api.PowerOff && json.Unmarshal(t.Args, &args) == nil && args.OfLoss() && t.EndedAt.After(at) {
			at = t.EndedAt
		}
	}
	if at.IsZero() {
		s.t.Fatalf("no board has said that %s is off", node)
	}
	return at
}

// losesPower takes the power from a host, whose board is still there: nobody waits for the
// lease to run out.
func (s *boarded) losesPower() {
	s.t.Helper()
	i := s.follower()
	epoch := s.node(i).Epoch
	guarded, plain := s.runOn(s.Nodes[i], "guarded"), s.plainOn(i, "plain")
	lost := time.Now()
	s.boards[i].Machine.Set(api.PowerOff)
	s.pull(i)
	s.elsewhere(plain, "plain", lost)
	s.writes(guarded.Name, guarded.Gen+1, "")
	if s.boards[i].Machine.Asked() > 0 {
		s.t.Fatal("a host that was off was switched")
	}
	s.tells("plain", "its host "+s.Nodes[i].Name+" is off, confirmed by its BMC")
	s.boards[i].Machine.Set(api.PowerOn)
	s.restore(i)
	s.back(i, epoch)
}

// hangs cuts a host off that runs on: its board switches it off, once it was given up, and
// its VM runs elsewhere. It is back with a new epoch.
func (s *boarded) hangs() {
	s.t.Helper()
	i := s.follower()
	epoch := s.node(i).Epoch
	plain := s.plainOn(i, "stuck")
	lost := time.Now()
	s.isolate(i)
	s.elsewhere(plain, "stuck", lost)
	if s.boards[i].Machine.Power() != api.PowerOff {
		s.t.Fatal("the VM left a host that is on")
	}
	s.tells("stuck", "its host "+s.Nodes[i].Name+" is off, powered off by its BMC")
	s.heal(i)
	s.Nodes[i].Gone(time.Minute)
	s.Must("node", "power", s.Nodes[i].Name, "on")
	s.restore(i)
	s.back(i, epoch)
}
