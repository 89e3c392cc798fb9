package fsmtest

import (
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func jobMakers() map[string]func(*Generator) fsm.Entry {
	m := map[string]func(*Generator) fsm.Entry{
		fsm.FireJobs.Op():         (*Generator).fireJob,
		fsm.ExecuteJob.Op():       func(g *Generator) fsm.Entry { return fsm.ExecuteJob.Entry(g.jobRequest()) },
		fsm.RetryJob.Op():         func(g *Generator) fsm.Entry { return fsm.RetryJob.Entry(g.jobRequest()) },
		fsm.CancelJob.Op():        func(g *Generator) fsm.Entry { return fsm.CancelJob.Entry(g.jobRequest()) },
		fsm.DispatchJobRuns.Op():  (*Generator).dispatchJobs,
		fsm.ReportJobTargets.Op(): (*Generator).reportTarget,
		fsm.ReportJobHost.Op(): func(g *Generator) fsm.Entry {
			node, _ := g.liveNode()
			return fsm.ReportJobHost.Entry(fsm.JobHostReport{Node: pick(g, node, node, "none"), Enabled: g.chance(2)})
		},
	}
	edited(m, fsm.Jobs, (*Generator).job)
	return m
}

func (g *Generator) job() api.Job {
	j := api.Job{Meta: g.meta("job", 3), Cron: pick(g, "", "@daily", "0 3 * * Mon", "60 * * * *"),
		Overlap: pick(g, "", api.OverlapQueue, api.OverlapReplace, api.OverlapAllow),
		Retry:   pick(g, nil, &api.JobRetry{Attempts: 2, Delay: time.Second, OnLost: true})}
	if other := row(g, list(fsm.Jobs, g.view)); other != nil && g.chance(2) {
		j.Conflicts = []string{other.Name}
	} else if other != nil && g.chance(3) {
		j.Requires = []string{other.Name}
	}
	if j.Host = (&api.JobHost{Command: []string{"true"}}); g.chance(4) {
		j.Host, j.Action = nil, &api.JobAction{Verb: pick(g, "start", "stop", "restart", "snapshot"), VMs: map[string]string{"a": "b"}}
		if names := g.vmNames(j.Tenant); names != nil && j.Cron == "" {
			j.Action.VMs = nil
			j.Action.VMNames = names
		}
	}
	return j
}

// vmNames selects a VM by name, if the cluster version allows that.
func (g *Generator) vmNames(tenant string) []string {
	if g.view.ClusterVersion() < 4 {
		return nil
	}
	for vm := range fsm.VMs.Prefix(g.view, tenant+"/") {
		return []string{vm.Name}
	}
	return nil
}

func (g *Generator) jobRequest() fsm.JobRequest {
	job := row(g, list(fsm.Jobs, g.view))
	if job == nil {
		return fsm.JobRequest{Job: "default/none"}
	}
	return fsm.JobRequest{Job: api.Key(job.Tenant, job.Name), Revision: g.revision(job.Modified), Number: pick(g, 0, 0, 1), Force: g.chance(2)}
}

func (g *Generator) fireJob() fsm.Entry {
	in := g.jobRequest()
	slot := fsm.JobSlot{Job: in.Job, Revision: in.Revision, Slot: g.view.Time(), Skip: g.chance(4), Missed: pick(g, 0, 0, 3)}
	return fsm.FireJobs.Entry(fsm.JobSlots{Slots: []fsm.JobSlot{slot, slot}})
}

// dispatchJobs tries to start every active run, whatever holds it back, and to move every active target.
func (g *Generator) dispatchJobs() fsm.Entry {
	var in fsm.JobDispatch
	node, _ := g.liveNode()
	update := func(t api.JobTarget, state string) {
		in.Steps = append(in.Steps, fsm.JobStep{Update: &fsm.TargetUpdate{Target: t.Name, From: t.State, Attempt: t.Attempt, State: state,
			Node: node}})
	}
	for run := range fsm.JobRuns.Ordered(g.view, "active") {
		job, target := fsm.Jobs.Get(g.view, api.Key(run.Tenant, run.Job)), fsm.TargetName{Name: api.JobTargetAny}
		first := api.RunAssigned
		if vm := row(g, list(fsm.VMs, g.view)); vm != nil && job.Action != nil {
			target, first = fsm.TargetName{Name: vm.Name, VMID: vm.ID}, api.RunRunning
		}
		start := &fsm.RunStart{Run: api.Key(run.Tenant, run.Name), Revision: job.Modified, Targets: []fsm.TargetName{target}}
		if g.chance(5) {
			start.Targets, start.State = nil, api.RunFailed
		}
		in.Steps = append(in.Steps, fsm.JobStep{Start: start})
		update(fsm.NewTarget(start.Run, target), first)
	}
	for t := range fsm.JobTargets.Ordered(g.view, "active") {
		update(*t, pick(g, api.RunAssigned, api.RunAssigned, api.RunRunning, api.RunPending, api.RunLost, api.RunDone))
	}
	return fsm.DispatchJobRuns.Entry(in)
}

func (g *Generator) reportTarget() fsm.Entry {
	var in fsm.JobReport
	if t := row(g, slices.Collect(fsm.JobTargets.Ordered(g.view, "node"))); t != nil && fsm.Nodes.Get(g.view, t.Node) != nil {
		in.Node, in.Epoch = t.Node, fsm.Nodes.Get(g.view, t.Node).Epoch
		for _, state := range []string{api.RunRunning, pick(g, api.RunRunning, api.RunDone, api.RunFailed, api.RunLost)} {
			in.Updates = append(in.Updates, fsm.TargetUpdate{Target: t.Name, ID: t.ID, Attempt: t.Attempt, State: state, LogBytes: 2,
				Tail: []byte("ok")})
		}
	}
	return fsm.ReportJobTargets.Entry(in)
}

// checkJobs: a slot has one run, the counters match the runs, and jobs that conflicted when a run started do not run together.
func checkJobs(view *fsm.View) error {
	for job := range fsm.Jobs.All(view) {
		key, slots := api.Key(job.Tenant, job.Name), map[time.Time]bool{}
		if state := fsm.JobStates.Get(view, key); state == nil || state.Active() != len(fsm.ActiveRuns(view, key)) {
			return fmt.Errorf("the state of job %s does not match its runs", key)
		}
		for _, run := range fsm.RunsOf(view, job) {
			if run.Trigger == api.TriggerSchedule || run.Trigger == api.TriggerMissed {
				if slots[run.Slot] {
					return fmt.Errorf("slot %v of job %s has two runs", run.Slot, key)
				}
				slots[run.Slot] = true
			}
			open := slices.ContainsFunc(fsm.TargetsOf(view, run), func(t *api.JobTarget) bool { return !api.RunEnded(t.State) })
			if open != (run.State == api.RunRunning) {
				return fmt.Errorf("run %s is %s, which its targets contradict", run.Name, run.State)
			}
			for _, name := range job.Conflicts {
				if open && run.StartedAt.After(job.ModifiedAt) && slices.ContainsFunc(fsm.ActiveRuns(view, api.Key(job.Tenant, name)),
					func(other *api.JobRun) bool { return other.State == api.RunRunning }) {
					return fmt.Errorf("the conflicting jobs %s and %s run together", key, name)
				}
			}
		}
	}
	for t := range fsm.JobTargets.All(view) {
		if fsm.JobRuns.Get(view, t.Run) == nil {
			return fmt.Errorf("target %s has no run", t.Name)
		}
	}
	return nil
}
