//go:build e2e

package cluster_test

import (
	"testing"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// commitTries is how many migrations may pass before one is met at its commit:
// the guest stands still for some 20 ms then.
const commitTries = 40

const (
	bystander      = 2  // the node that has no part in migrations
	bystanderTries = 30 // elections between three until that one wins
)

// killedAtTheCommit kills one who takes part in a migration while the guest has
// arrived, stands still at both ends, and is being handed on. Whether that has
// happened already is not known; the guest goes on at one end, and is moved
// after all.
func (g *counting) killedAtTheCommit(victim string) func(*testing.T) {
	return func(t *testing.T) {
		for try := 1; ; try++ {
			if try > commitTries {
				t.Fatalf("none of %d migrations was met at its commit", commitTries)
			}
			if victim == "leader" {
				g.bystanderLeads(t)
			}
			g.lan.silence()
			from, to := g.vm.Owner, g.away()
			met := make(chan bool, 1)
			ready := make(chan struct{})
			go func() { met <- g.awaitCommit(t, from, to, ready) }()
			<-ready
			action, err := g.conn.MigrateVM(t.Context(), api.DefaultTenant, "web", api.MigrateArgs{Node: to})
			if err != nil {
				t.Fatal(err)
			}
			hit := <-met
			if hit {
				g.strike(t, victim, from, to)
			}
			is := g.ends(t, action.Task.Name)
			if awayTooLong(is) { // the victim was back too late, and so this try is none
				g.arrived(t, from)
				continue
			}
			if is.State != api.TaskDone {
				t.Fatalf("after the death of the %s the migration is %s: %v", victim, is.State, is.Error)
			}
			g.arrived(t, to)
			if hit {
				t.Logf("met at the commit with try %d", try)
				return
			}
		}
	}
}

// strike kills the victim and brings it back.
func (g *counting) strike(t *testing.T, victim, from, to string) {
	t.Helper()
	switch victim {
	case "source":
		g.revive(t, g.Node(from))
	case "destination":
		g.revive(t, g.Node(to))
	case "leader":
		g.revive(t, g.Nodes[bystander])
	case "source and leader":
		g.revive(t, g.Node(from), g.Leader())
	case "libvirt at the source":
		g.reviveLibvirt(t, from)
	case "libvirt at the destination":
		g.reviveLibvirt(t, to)
	default:
		t.Fatalf("who is %q", victim)
	}
}

// bystanderLeads pauses whoever leads until it is the node that the guest is
// not moved from or to: what its death breaks is the commit alone.
func (g *counting) bystanderLeads(t *testing.T) {
	t.Helper()
	for range bystanderTries {
		leader := g.Leader()
		if leader == g.Nodes[bystander] {
			return
		}
		leader.Stop()
		harness.Until(t, 2*time.Minute, "another node leads", func() (bool, string) {
			status, err := g.Nodes[bystander].Status(5 * time.Second)
			if err != nil {
				return false, err.Error()
			}
			return status.Leader != "" && status.Leader != leader.Name, "leader " + status.Leader
		})
		leader.Continue()
		leader.Ready(time.Minute)
		harness.Until(t, 2*time.Minute, leader.Name+" has a lease", func() (bool, string) {
			row, _, err := client.Resource[api.Node](g.conn, "node").Get(t.Context(), "", leader.Name, client.ReadOptions{})
			if err != nil {
				return false, err.Error()
			}
			return row.Lease == api.NodeLive, row.Lease
		})
	}
	t.Fatalf("after %d elections %s does not lead", bystanderTries, g.Nodes[bystander].Name)
}

// awaitCommit returns true while the guest has arrived, stands still at both
// ends and waits for its commit, and false once it goes on at the destination.
// It closes ready when it looks.
func (g *counting) awaitCommit(t *testing.T, from, to string, ready chan<- struct{}) bool {
	d := &daemons{g: g.guests, id: g.vm.Name, open: map[string]*libvirt.Libvirt{}}
	defer d.close()
	d.states() // opens the connections
	close(ready)
	id := libvirt.UUID(uuid.MustParse(d.id))
	look := func(node string) (libvirt.DomainState, libvirt.DomainPausedReason) {
		c := d.open[node]
		if c == nil {
			return libvirt.DomainNostate, 0
		}
		domain, err := c.DomainLookupByUUID(id)
		if err != nil {
			return libvirt.DomainNostate, 0
		}
		state, reason, err := c.DomainGetState(domain, 0)
		if err != nil {
			return libvirt.DomainNostate, 0
		}
		return libvirt.DomainState(state), libvirt.DomainPausedReason(reason)
	}
	for deadline := time.Now().Add(time.Minute); time.Now().Before(deadline); {
		switch state, reason := look(to); {
		case state == libvirt.DomainRunning:
			return false
		case state == libvirt.DomainPaused && reason == libvirt.DomainPausedUser: // as it is once it has arrived
			there, _ := look(from)
			return there == libvirt.DomainPaused
		}
	}
	return false
}
