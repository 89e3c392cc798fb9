package power

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// namesMax is how many VMs one sentence names.
const namesMax = 10

// status names only the nodes and VMs that the caller may see.
func status(c service.Caller, view *fsm.View) api.ShutdownStatus {
	s := fsm.ActiveClusterShutdown(view)
	out := api.ShutdownStatus{Shutdown: s, Steps: []api.ShutdownStep{}, Hosts: []api.ShutdownHost{}}
	if s == nil {
		return out
	}
	byPriority := map[int][]string{}
	var hurried []string
	for _, vm := range guestsLeft(view) {
		key := api.Key(vm.Tenant, vm.Name)
		if !c.Sees(api.KindVM, key) {
			continue
		}
		byPriority[vm.Priority] = append(byPriority[vm.Priority], key)
		if (api.ShutdownOptions{}).Timeout(vm, fsm.Instances.Get(view, vm.ID)) > s.ForceAt.Sub(s.LatestStop(vm.Priority)) {
			hurried = append(hurried, key)
		}
	}
	for _, priority := range slices.Sorted(maps.Keys(byPriority)) {
		slices.Sort(byPriority[priority])
		latest := s.LatestStop(priority).Sub(s.BeganAt).Round(time.Second)
		out.Steps = append(out.Steps, api.ShutdownStep{Priority: priority, VMs: byPriority[priority], Latest: latest})
	}
	if len(hurried) > 0 {
		out.Warnings = append(out.Warnings, "these VMs may be force stopped before their shutdown timeout: "+nameList(hurried))
	}
	for node := range fsm.Nodes.All(view) {
		if node.Unmanaged() && c.Sees(api.KindNode, node.Name) {
			const text = "the agent of node %s is away, so its VMs are not shut down, and no host powers off while they run; start the agent"
			out.Warnings = append(out.Warnings, fmt.Sprintf(text, node.Name))
		}
	}
	for rep := range fsm.Replications.All(view) {
		key := api.Key(rep.Tenant, rep.Name)
		if rep.Witness != "" && rep.Role == api.RoleOwner && !s.KeepHosts && c.Sees(api.KindRecoveryPlan, key) {
			out.Warnings = append(out.Warnings, "another region may take over recovery plan "+key+" once the hosts are off")
		}
	}
	return out
}

func addHosts(c service.Caller, view *fsm.View, out *api.ShutdownStatus) {
	backend, ok := service.Backend[Backend](c)
	if !ok || out.Shutdown.KeepHosts {
		return
	}
	for _, host := range backend.ShutdownHosts(c.Context(), view) {
		if !c.Sees(api.KindNode, host.Node) {
			continue
		}
		if c.Require(api.RequiredPermission{Verb: "drain", Kind: api.KindNode}) != nil {
			host.Unmanaged = nil
		}
		out.Hosts = append(out.Hosts, host)
		if !host.PowersOff {
			out.Warnings = append(out.Warnings, fmt.Sprintf("node %s is not powered off: %s", host.Node, host.Reason))
		}
		if len(host.Unmanaged) > 0 {
			const text = "node %s runs unmanaged VMs, which only its own shutdown stops: %s"
			out.Warnings = append(out.Warnings, fmt.Sprintf(text, host.Node, nameList(host.Unmanaged)))
		}
	}
}

// Disturbs reports whether a task would keep a guest from stopping, or restart a host.
func Disturbs(task *api.Task) bool {
	return slices.Contains([]string{api.TaskMigrate, api.TaskDrain, api.TaskBalance, api.TaskMoveVolume, api.TaskDrill,
		api.TaskTemplate, api.TaskSnapshot, api.TaskRestart, api.TaskUpdate, api.TaskStandbyPromote, api.TaskFenceTest}, task.Verb)
}

// canceledTasks warns of the work that a shutdown ends.
func canceledTasks(c service.Caller, view *fsm.View) (warnings []string) {
	for task := range fsm.Tasks.By(view, "state", api.TaskRunning) {
		if !Disturbs(task) || !c.Sees(api.KindTask, task.Name) {
			continue
		}
		text := fmt.Sprintf("task %s (%s) is canceled", task.Name, strings.TrimSpace(task.Verb+" "+task.Object))
		if task.Verb == api.TaskUpdate {
			text += "; VMs that it has shut down stay off until you repeat the update"
		}
		warnings = append(warnings, text)
	}
	return warnings
}

func nameList(names []string) string {
	if len(names) > namesMax {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:namesMax], ", "), len(names)-namesMax)
	}
	return strings.Join(names, ", ")
}

func planNotes(c service.Caller, plan *service.Plan) error {
	for _, o := range plan.Operations {
		switch o.Op {
		case fsm.ShutDownCluster.Op():
			planned := status(c, plan.After)
			addHosts(c, plan.After, &planned)
			planned.Warnings = append(planned.Warnings, canceledTasks(c, plan.After)...)
			plan.Add(shutdownNotes(planned)...)
		case fsm.ResumeCluster.Op():
			plan.Add(resumeNote(fsm.ActiveClusterShutdown(plan.Before)))
		case fsm.SubmitTask.Op():
			var task fsm.TaskSubmit
			if json.Unmarshal(o.Body, &task) == nil && task.Verb == api.TaskFenceTest {
				plan.Add(plannote.Warning("node_reset",
					"node %s is reset without a shutdown; its other programs, and any storage that it serves, are down until "+
						"it has booted", task.Object).On(api.KindNode, task.Object))
			}
		}
	}
	return nil
}

func shutdownNotes(status api.ShutdownStatus) (notes []api.Note) {
	for i, step := range status.Steps {
		when := "first"
		if i > 0 {
			when = "next, after " + api.TimeSpan(step.Latest) + " at the latest"
		}
		notes = append(notes, plannote.Info("cluster_shutdown", "priority %d shuts down %s: %s", step.Priority, when,
			nameList(step.VMs)))
	}
	limit := status.Shutdown.ForceAt.Sub(status.Shutdown.BeganAt).Round(time.Second)
	notes = append(notes, plannote.Info("cluster_shutdown", "guests that still run after %s are force stopped", api.TimeSpan(limit)))
	var off []string
	for _, host := range status.Hosts {
		if host.PowersOff {
			off = append(off, host.Node)
		}
	}
	if len(off) > 0 {
		notes = append(notes, plannote.Info("cluster_shutdown", "then these hosts power off: %s", nameList(off)))
	}
	notes = append(notes, plannote.Info("cluster_shutdown",
		"the VMs start again when the hosts boot, or [[after: %s|when you resume the cluster]]", cmdline.New("cluster resume")))
	for _, warning := range status.Warnings {
		notes = append(notes, plannote.Warning("cluster_shutdown", "%s", warning))
	}
	return notes
}

func resumeNote(s *api.ClusterShutdown) api.Note {
	const code = "cluster_resume"
	switch {
	case s == nil:
		return plannote.Info(code, "the cluster is not shut down")
	case s.Phase == api.ShutdownHosts && !s.KeepHosts:
		return plannote.Warning(code, "hosts that have begun to power off continue, and you have to power them on again")
	}
	return plannote.Info(code, "the VMs that the shutdown has stopped start again, in order of priority")
}

// advise replaces advice that cannot work during a shutdown.
func advise(view *fsm.View, c *service.Condition) {
	affected := []string{api.EventFailoverDisabled, api.EventVMDown, api.EventHANotReady}
	if fsm.ActiveClusterShutdown(view) != nil && slices.Contains(affected, c.Code) {
		c.Manually("The cluster was shut down. Make sure that the power is back.")
		c.Repair(cmdline.ResumeCluster())
	}
}
