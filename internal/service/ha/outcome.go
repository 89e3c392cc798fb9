package ha

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Limits of the report on a failover.
const (
	settleMax       = 2 * time.Minute  // for which it waits for VMs that are still starting, once the lost node's locks have expired
	reportMax       = 10 * time.Minute // likewise, for which it waits for its alert if the node is back
	outcomeBytesMax = api.TextLengthMax - 200
)

// outcome is what became of one VM of a lost node.
type outcome struct {
	vm   string // key
	text string
	down bool
	wait time.Duration // from the loss of the node, for which it may still start
}

// failover is the last loss of one node.
type failover struct {
	node     *api.Node
	since    time.Time
	outcomes []outcome
}

// judgeFailovers reports on all VMs of a lost node in one condition, so that they make one notification.
func judgeFailovers(r *service.Report) {
	displaced := map[string][]*api.Instance{}
	for i := range fsm.Instances.All(r.View) {
		if loss := lossOf(i); loss != nil && i.Drill == nil {
			displaced[loss.From] = append(displaced[loss.From], i)
		}
	}
	for node := range fsm.Nodes.All(r.View) {
		f := lastFailover(r, node, displaced[node.Name])
		if f == nil {
			continue
		}
		alerted := reported(r.View, node, f.since)
		if alerted && node.Lease == api.NodeLive {
			continue
		}
		c := r.Check(&node.Meta, api.EventVMsFailedOver).Because(api.KindNode, node.Name)
		if !alerted && slices.ContainsFunc(f.outcomes, func(o outcome) bool { return o.wait > 0 && r.Now.Sub(f.since) < o.wait }) {
			c.Unknown("the VMs of node %s are failing over", node.Name)
			continue
		}
		text, named := f.describe()
		c.Names = named
		if node.Lease == api.NodeLive {
			c.Manually("Check the restarted guests. Node %s is back, so this ends automatically.", node.Name).See("vm list --all-tenants")
		} else {
			c.Manually("Check the restarted guests. Bring node %s back: start its agent, and its host if that is off. If it is "+
				"permanently lost, recover the VMs that are still down, and then [[run: %s|remove the node.]]", node.Name,
				cmdline.New("node remove %s", node.Name)).See("why node/%s", node.Name)
		}
		c.Fail("failover from node %s: %s", node.Name, text)
	}
}

func lossOf(i *api.Instance) *api.Recovery { return cmp.Or(i.Recovery, i.Recovered) }

// lastFailover returns nil unless a VM has moved to another node, in the present outage or in one that has just ended.
func lastFailover(r *service.Report, node *api.Node, displaced []*api.Instance) *failover {
	f := &failover{node: node}
	moved := false
	for _, i := range displaced {
		loss := lossOf(i)
		if loss.Since.Before(node.CreatedAt) { // the lost node only had the same name
			continue
		}
		recent := r.Now.Sub(loss.Since) < reportMax+longestLockTimeout(node)
		justEnded := node.Lease == api.NodeLive && loss.FromEpoch+1 == node.Epoch && recent
		if loss.FromEpoch != node.Epoch && !justEnded || !f.add(r, i) {
			continue
		}
		moved = moved || i.Owner != "" && i.Owner != node.Name
		if f.since.IsZero() || loss.Since.Before(f.since) {
			f.since = loss.Since
		}
	}
	if !moved {
		return nil
	}
	for i := range fsm.Instances.By(r.View, "owner", node.Name) {
		if i.AssignedAt.Before(f.since) {
			f.add(r, i)
		}
	}
	return f
}

// add notes the outcome for a VM, and reports whether the VM should be running.
func (f *failover) add(r *service.Report, i *api.Instance) bool {
	vm := fsm.VMs.Get(r.View, i.VM)
	if vm == nil || vm.ID != i.Name || !vm.On() || fsm.IsTestVM(r.View, vm) {
		return false
	}
	o := outcome{vm: i.VM, down: true}
	switch {
	case i.Owner == "":
		o.text = "down, waiting for a node"
		o.wait = settleMax
	case r.Down(i.Owner):
		o.text = "not restarted, still assigned to " + i.Owner
		if i.Guard != "" {
			o.wait = settleMax
		}
	case i.State == api.InstanceRunning:
		o.text = "running on " + i.Owner + cmp.Or(standbyText(r.View, i), recoveryText(r.View, vm, i))
		o.down = false
	case i.GivenUp.On(vm, i.Owner):
		o.text = "given up on " + i.Owner
		if vm.Restart != nil && vm.Restart.Then == api.ThenMove {
			o.wait = settleMax
		}
	case i.State == api.InstanceFailed:
		o.text = "failed on " + i.Owner + ", which keeps trying"
		o.wait = settleMax
	default:
		o.text = i.State + " on " + i.Owner
		o.wait = lockTimeout(r.View, f.node, vm) + settleMax
	}
	f.outcomes = append(f.outcomes, o)
	return true
}

// lockTimeout is how long the storage of a VM keeps the locks of a lost node.
func lockTimeout(view *fsm.View, lost *api.Node, vm *api.VM) (timeout time.Duration) {
	for _, disk := range vm.Disks {
		if v := fsm.Volumes.Get(view, api.Key(vm.Tenant, disk.Volume)); v != nil {
			timeout = max(timeout, lost.PoolMount(v.Pool).LockTimeout)
		}
	}
	return timeout
}

func longestLockTimeout(node *api.Node) (timeout time.Duration) {
	for _, pool := range node.Pools {
		timeout = max(timeout, pool.Mount.LockTimeout)
	}
	return timeout
}

func standbyText(view *fsm.View, i *api.Instance) string {
	s := fsm.LocalStandbys.Get(view, i.Name)
	if s == nil || s.Promoted == nil || i.Recovered == nil || s.Promoted.At.Before(i.Recovered.Since) {
		return ""
	}
	return " from a standby, with up to " + api.TimeSpan(s.Promoted.Loss) + " of writes lost"
}

// recoveryText is empty unless a disk was restored after the loss of the node.
func recoveryText(view *fsm.View, vm *api.VM, i *api.Instance) string {
	for _, disk := range vm.Disks {
		v := fsm.Volumes.Get(view, api.Key(vm.Tenant, disk.Volume))
		if v != nil && v.Restored() && i.Recovered != nil && !v.CreatedAt.Before(i.Recovered.Since) {
			return " from a backup, without the writes since that backup"
		}
	}
	return ""
}

// describe groups the VMs by their outcome. Those that are down come first, because a long list is cut.
func (f *failover) describe() (text string, named []service.Ref) {
	slices.SortFunc(f.outcomes, func(a, b outcome) int { return cmp.Or(cmp.Compare(a.text, b.text), cmp.Compare(a.vm, b.vm)) })
	down := slices.DeleteFunc(slices.Clone(f.outcomes), func(o outcome) bool { return !o.down })
	running := slices.DeleteFunc(slices.Clone(f.outcomes), func(o outcome) bool { return o.down })
	var b strings.Builder
	fmt.Fprintf(&b, "%d of %d VMs are running again", len(running), len(f.outcomes))
	group := ""
	for n, o := range slices.Concat(down, running) {
		item := ", " + o.vm
		if o.text != group {
			item = "; " + o.text + ": " + o.vm
		}
		if b.Len()+len(item) > outcomeBytesMax {
			fmt.Fprintf(&b, "; and %d more", len(f.outcomes)-n)
			break
		}
		b.WriteString(item)
		group = o.text
		named = append(named, service.Ref{Kind: api.KindVM, Key: o.vm})
	}
	return b.String(), named
}

// reported reports whether the failover has had its alert. That may have begun before since, which moves forward when the VM that
// left the node first loses another node.
func reported(view *fsm.View, node *api.Node, since time.Time) bool {
	for a := range fsm.Alerts.All(view) {
		covers := !a.StartedAt.Before(since) || a.ResolvedAt.After(since)
		if a.Labels["event"] == api.EventVMsFailedOver && a.Object == node.Name && covers {
			return true
		}
	}
	return false
}
