package fsm

import "github.com/debvisor/debvisor/api"

// FenceTestObstacle says why the watchdog of a node must not reset it now; nil: it may. task names the test itself.
func FenceTestObstacle(r Reader, n *api.Node, task string) *api.Error {
	refuse := func(format string, args ...any) *api.Error {
		return api.Errorf(api.CodeConflict, format, args...).On(api.KindNode, n.Name)
	}
	remains := func(other *api.Node) bool {
		return other.Name != n.Name && other.Lease == api.NodeLive && !other.Unheard
	}
	switch {
	case n.Lease != api.NodeLive:
		return refuse("is unreachable").Do("see: debvisor health")
	case first(Instances.By(r, "owner", n.Name)) != nil || first(Instances.By(r, "arriving", n.Name)) != nil:
		return refuse("has VMs, and the test would reset it").Do("move them away first: debvisor node drain %s", n.Name)
	case !quorumOfVoters(r, remains):
		return refuse("is needed for quorum").Do("start the voters that are down, or join more nodes")
	case n.Guard(api.HALease) == "":
		return refuse("has no watchdog fencing").Do("see why: debvisor node show %s", n.Name)
	case ActiveClusterShutdown(r) != nil:
		return refuse("is shutting down with the cluster").Do("run: debvisor cluster resume")
	}
	for _, state := range []string{api.TaskPending, api.TaskRunning} {
		for t := range Tasks.By(r, "state", state) {
			if t.Name != task && (t.Verb == api.TaskFenceTest || t.Verb == api.TaskUpdate) {
				return refuse("cannot be reset while task %s may restart a host", t.Name).Do("wait for the task, or cancel it")
			}
		}
	}
	return nil
}

func fenceTestMaintenance(t *api.Task) string { return "watchdog test " + t.Name }

// submitFenceTest cordons the node, so that it stays empty.
func submitFenceTest(tx *Tx, t *api.Task) *api.Error {
	n := *Nodes.Get(tx, t.Object)
	if err := FenceTestObstacle(tx, &n, t.Name); err != nil {
		return err
	}
	if !n.Unschedulable {
		n.Unschedulable = true
		n.Maintenance = fenceTestMaintenance(t)
		Nodes.put(tx, n)
	}
	return nil
}

// endFenceTest uncordons the node if the test has cordoned it.
func endFenceTest(tx *Tx, t *api.Task) {
	have := Nodes.Get(tx, t.Object)
	if have == nil || have.Maintenance != fenceTestMaintenance(t) {
		return
	}
	n := *have
	n.Unschedulable = false
	n.Maintenance = ""
	Nodes.put(tx, n)
}
