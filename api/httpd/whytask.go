package httpd

import (
	"fmt"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// waits says what a task that nobody carries out yet waits for, with the limit
// where it is one; empty: it does not wait, or for nothing but the leader.
func (s *story) waits(t *api.Task) string {
	if t.State != api.TaskPending {
		return ""
	}
	limit, busy, object := fsm.Settings(s.view).TasksPerNode, map[string]int{}, (*api.Task)(nil)
	for other := range fsm.Tasks.By(s.view, "state", api.TaskRunning) {
		busy[other.Node]++
		if other.Object != "" && other.Verb == t.Verb && other.Object == t.Object {
			object = other
		}
	}
	node, known := s.doerOf(t)
	n := fsm.Nodes.Get(s.view, node)
	switch {
	case object != nil:
		return fmt.Sprintf("; waiting for task %s, which runs the same operation on %s %s", object.Name, t.Kind, t.Object)
	case !known:
		return "; waiting until a node has the " + t.Kind
	case node != "" && (n == nil || n.Lease != api.NodeLive):
		return fmt.Sprintf("; waiting for node %s to come back online", node)
	case t.NotBefore.After(s.view.Time()):
		return "; next retry at " + t.NotBefore.Format(time.RFC3339)
	case busy[node] >= limit && node == "":
		return fmt.Sprintf("; queued: the leader has reached its task limit (%d running, tasks_per_node = %d)", busy[node], limit)
	case busy[node] >= limit:
		return fmt.Sprintf("; queued: node %s has reached its task limit (%d running, tasks_per_node = %d)", node, busy[node], limit)
	}
	return ""
}

// doerOf is who would carry out a pending task: a node, or the leader as "".
// known is false when it is about something that no node has.
func (s *story) doerOf(t *api.Task) (node string, known bool) {
	switch verb, _ := api.LookupTaskVerb(t.Verb); verb.At {
	case api.TaskAtOwner:
		vm := fsm.VMs.Get(s.view, t.Object)
		if vm == nil {
			return "", false
		}
		i := fsm.Instances.Get(s.view, vm.ID)
		if i == nil || i.Owner == "" {
			return "", false
		}
		return i.Owner, true
	case api.TaskAtVolume:
		v := fsm.Volumes.Get(s.view, t.Object)
		if v == nil {
			return "", false
		}
		node = fsm.MoveNode(s.view, v)
		return node, node != ""
	}
	return "", true
}
