package update

import (
	"encoding/json"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the API's part of rolling updates.
func Service() service.Service {
	return service.Service{
		Routes:     routes(),
		PlanNotes:  planNotes,
		Admit:      map[string]service.Admit{api.KindJob: admitJob},
		Conditions: map[string]service.Judge{api.KindNode: judge},
		Why:        map[string]service.Why{api.KindNode: {Related: explainPhases}},
	}
}

// Targets lists what an update would do to nodes and VMs. Any VM of a node may have become unmovable when the node's turn comes.
func Targets(view *fsm.View, args *api.UpdateArgs) (all []service.Target) {
	for node := range fsm.Nodes.All(view) {
		if !args.Selects(node.Name) {
			continue
		}
		all = append(all, service.HostTargets(authz.Execute, node, service.Unattended)...)
		all = append(all, service.Target{Verb: authz.Drain, Kind: api.KindNode, Object: &node.Meta})
		if args.Unmovable != api.UnmovableShutdown {
			continue
		}
		for i := range fsm.Instances.By(view, "owner", node.Name) {
			for vm := range fsm.VMs.By(view, "id_of", i.Name) {
				all = append(all, service.Target{Verb: authz.Stop, Kind: api.KindVM, Object: &vm.Meta},
					service.Target{Verb: authz.Start, Kind: api.KindVM, Object: &vm.Meta})
			}
		}
	}
	return all
}

// admitJob checks the VMs of all tenants, which a job's required permissions cannot name.
func admitJob(c service.Caller, view *fsm.View, _, after api.Object) error {
	job := after.(*api.Job)
	if args := job.Action.Update(); args != nil && !job.Disabled {
		return service.CheckTargets(c, Targets(view, args)...)
	}
	return nil
}

// adviseResuming keeps the options of the stopped update, because the defaults may reboot the host. It does not quote a
// check, which would reach every alert receiver.
func adviseResuming(c *service.Condition, view *fsm.View, u *api.NodeUpdate) {
	const repeat = "Fix the cause on the host. Then repeat the update with its options, such as --reboot and --check."
	var args api.UpdateArgs
	task := fsm.Tasks.Get(view, u.Task)
	if task == nil || json.Unmarshal(task.Args, &args) != nil {
		c.See("node update %s --plan", u.Name).Manually(repeat)
		return
	}
	if args.Scope == api.UpdateScopeHA {
		c.Manually("Unless it was cancelled, fix the cause on the host. Then repeat the setup.").Repair(cmdline.SetUpHA())
		if args.Unmovable == api.UnmovableShutdown {
			c.Do("cluster setup-ha --unmovable %s", args.Unmovable)
		}
		return
	}
	if args.Check != "" {
		c.See("task show %s -o json", task.Name).Manually(repeat)
		return
	}
	command := repetition(&args, u.Name)
	if args.Unmovable == api.UnmovableShutdown {
		command = command.With("--unmovable %s", args.Unmovable)
	}
	if args.MaxWait != 0 {
		command = command.With("--max-wait %s", args.MaxWait.String())
	}
	switch {
	case args.Scope != "":
		c.Manually("Fix the cause on the host. Then repeat the %s.", workOf(args.Scope))
	case args.Reboot == api.RebootNever:
		c.Manually("Fix the cause on the host. The update then resumes.")
	default:
		c.Manually("Fix the cause on the host. The update then resumes, and may reboot it.")
	}
	c.Repair(command)
}

// repetition is the command that does the work of an update again on one node.
func repetition(args *api.UpdateArgs, node string) cmdline.Command {
	switch {
	case args.Scope == api.UpdateScopeReboot:
		return cmdline.New("node reboot %s", node)
	case args.Scope == api.UpdateScopeLists:
		return cmdline.New("upgrade refresh %s", node)
	case args.Scope == api.UpdateScopeDebvisor && args.All:
		return cmdline.New("upgrade start")
	case args.Scope == api.UpdateScopeDebvisor:
		return cmdline.New("upgrade start %s", node)
	case args.Reboot != "" && args.Reboot != api.RebootIfNeeded:
		return cmdline.New("node update %s --reboot %s", node, args.Reboot)
	}
	return cmdline.New("node update %s", node)
}

// workOf is the noun for an update with a scope.
func workOf(scope string) string {
	switch scope {
	case api.UpdateScopeReboot:
		return "reboot"
	case api.UpdateScopeDebvisor:
		return "upgrade"
	case api.UpdateScopeLists:
		return "package list refresh"
	}
	return "update"
}

func judge(r *service.Report) {
	for u := range fsm.NodeUpdates.All(r.View) {
		node := fsm.Nodes.Get(r.View, u.Name)
		c := r.Check(&node.Meta, api.EventUpdateFailed)
		adviseResuming(c, r.View, u)
		stopped := "the " + workOf(u.Scope) + " of node " + u.Name + " stopped in the phase " + u.Phase
		if u.Scope == api.UpdateScopeHA {
			stopped = "the setup of HA stopped at node " + u.Name
		}
		switch off := stillOff(r.View, u); {
		case u.Error == "":
			c.OK("the last update of node %s has not failed", u.Name)
		case off > 0:
			c.Fail("%s, and has left %d of its VMs shut down: %s", stopped, off, u.Error)
		case u.Cordoned && !node.Unschedulable:
			c.OK("node %s was uncordoned after its update stopped", u.Name)
		default:
			c.Fail("%s: %s", stopped, u.Error)
		}
	}
}

func stillOff(view *fsm.View, u *api.NodeUpdate) (count int) {
	for _, id := range u.Stopped {
		for vm := range fsm.VMs.By(view, "id_of", id) {
			if !vm.On() {
				count++
			}
		}
	}
	return count
}

func explainPhases(s *service.Story, node string) error {
	return s.EachChange(fsm.NodeUpdates.Kind(), node, func(s *service.Story, r *api.Record, c *api.Change) {
		before, after := service.Sides[api.NodeUpdate](c)
		work := workOf(after.Scope)
		switch {
		case after.Error != "" && before.Error == "":
			s.Add(r, "the %s of %s stopped in the phase %s: %s", work, node, after.Phase, after.Error)
		case after.Step == before.Step || after.Phase == "":
		case after.Phase == api.UpdatePending:
			s.Add(r, "the %s of %s was requested %s", work, node, service.ByText(r))
		case after.Phase == api.UpdateDone:
			s.Add(r, "the %s of %s finished%s", work, node, service.ReasonText(after.Note))
		default:
			s.Add(r, "the %s of %s began the phase %s", work, node, after.Phase)
		}
	})
}

// NodeText continues the summary of a node; it is empty for a node that is up to date.
func NodeText(view *fsm.View, node string) (text string) {
	if u := fsm.ActiveUpdate(view, node); u != nil && u.Scope == api.UpdateScopeHA {
		return "; HA is being set up"
	}
	if u := fsm.ActiveUpdate(view, node); u != nil {
		return "; its " + workOf(u.Scope) + " is in the phase " + u.Phase
	}
	host := fsm.HostPackages.Get(view, node)
	if host == nil {
		return ""
	}
	if s := host.Status; s.Pending > 0 {
		text = fmt.Sprintf("; pending updates: %d (%d security), as of %s", s.Pending, s.Security, service.TimeText(s.ListsAt))
	}
	if reason := host.Status.RebootReason; reason != "" {
		text += "; it needs a reboot: " + reason
	}
	return text
}
