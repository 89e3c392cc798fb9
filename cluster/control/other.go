package control

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// routeToOther sends a task about a node to another node: this one first, and with each
// attempt to the next. Where there is no other, the node itself may do what needs none.
func (t *tasks) routeToOther(s *survey, task *api.Task) route {
	var args api.BoardArgs
	if task.Verb == api.TaskPower && json.Unmarshal(task.Args, &args) != nil {
		return route{end: api.TaskFailed, err: api.Invalid("args", "cannot be parsed").On(api.KindTask, task.Name)}
	}
	var able []*api.Node
	for n := range fsm.Nodes.All(s.view) {
		if n.AcceptsWork() && !n.Witness && n.Name != task.Object && s.busy[n.Name] < s.limit {
			able = append(able, n)
		}
	}
	slices.SortFunc(able, func(a, b *api.Node) int { return strings.Compare(a.Name, b.Name) })
	if i := slices.IndexFunc(able, func(n *api.Node) bool { return n.Name == t.c.self }); i > 0 {
		able[0], able[i] = able[i], able[0]
	}
	if self := fsm.Nodes.Get(s.view, task.Object); len(able) == 0 && fsm.Nodes.Len(s.view) == 1 && self != nil && self.Lease == api.NodeLive && !args.OfLoss() {
		able = append(able, self)
	}
	if len(able) == 0 {
		return route{wait: true} // until one has time, or the deadline
	}
	n := able[task.Attempt%len(able)]
	return route{node: n.Name, epoch: n.Epoch}
}
