package fsm

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// TargetUpdate moves one attempt of a target to another state.
type TargetUpdate struct {
	Target  string `json:"target"`        // key
	ID      string `json:"id,omitzero"`   // of the row; an agent must give it
	From    string `json:"from,omitzero"` // the state that the leader saw
	Attempt int    `json:"attempt"`
	State   string `json:"state"`
	Node    string `json:"node,omitzero"`  // to which the leader assigns it
	Final   bool   `json:"final,omitzero"` // another attempt would not help

	Exit     int    `json:"exit_code,omitzero"`
	Reason   string `json:"reason,omitzero"`
	LogBytes int64  `json:"log_bytes,omitzero"`
	Tail     []byte `json:"tail,omitzero"`
}

func activeTarget(tx *Tx, in TargetUpdate) (api.JobTarget, *api.Error) {
	t := JobTargets.Get(tx, in.Target)
	if t == nil || api.RunEnded(t.State) || t.Attempt != in.Attempt || in.ID != "" && in.ID != t.ID {
		return api.JobTarget{}, staleTarget(in)
	}
	return *t, nil
}

func staleTarget(in TargetUpdate) *api.Error {
	return api.Errorf(api.CodeConflict, "attempt %d cannot become %q now", in.Attempt, in.State).On(JobTargets.Kind(), in.Target)
}

// steerTarget applies an update of the leader.
func steerTarget(tx *Tx, in TargetUpdate) *api.Error {
	t, err := activeTarget(tx, in)
	if err != nil || t.State != in.From {
		return staleTarget(in)
	}
	run := JobRuns.Get(tx, t.Run)
	due, action := t.State == api.RunPending && !tx.Time.Before(t.NotBefore), run.Work.BuiltIn()
	switch {
	case api.RunEnded(in.State):
		endTarget(tx, t, in)
		return nil
	case in.State == api.RunAssigned && due && !action && Nodes.Get(tx, in.Node) != nil:
		t.Node, t.StartedAt = in.Node, tx.Time
	case in.State == api.RunPending && t.State == api.RunAssigned:
		t.Node = ""
	case in.State == api.RunRunning && due && action:
		t.StartedAt = tx.Time
		start := func(tx *Tx) *api.Error {
			if err := startAction(tx, run, &t); err != nil {
				return err
			}
			return checkGrowth(tx)
		}
		if err := tx.trial(start); err != nil {
			t.Task = ""
			endTarget(tx, t, TargetUpdate{State: api.RunFailed, Reason: err.Error()})
			return nil
		}
		_ = startAction(tx, run, &t) // the trial succeeded
	default:
		return staleTarget(in)
	}
	t.State = in.State
	JobTargets.put(tx, t)
	return nil
}

// startAction changes the power of a VM or submits a task in the entry that starts the attempt, so it happens exactly once.
func startAction(tx *Tx, run *api.JobRun, t *api.JobTarget) *api.Error {
	action, vm := run.Work.Action, first(VMs.By(tx, "id_of", t.VMID))
	if vm == nil && run.Work.OnVMs() {
		return api.Errorf(api.CodeNotFound, "the VM was deleted")
	}
	task := TaskSubmit{Name: fmt.Sprintf("job-%s-%d", strings.ReplaceAll(t.ID, "-", "")[:16], t.Attempt), Verb: action.FullVerb()}
	if task.Verb == api.ActionStop && tx.ClusterVersion() >= Version7 && StopsByTask(tx, vm) {
		task.Verb = api.TaskShutdown
	}
	switch task.Verb {
	case api.ActionStart, api.ActionStop:
		power := map[string]string{api.ActionStart: api.PowerOn, api.ActionStop: api.PowerOff}[task.Verb]
		_, err := powerVM(tx, VMPower{Tenant: vm.Tenant, Name: vm.Name, Power: power})
		return err
	case api.TaskComplianceReport:
		task.Kind, task.Object, task.Args = api.KindJob, api.Key(run.Tenant, run.Job), action.TaskArgs("")
	case api.TaskUpdate:
		task.Args = encodeArgs(action.Update())
	case api.ActionWebhook:
		args := api.JobWebhookArgs{Event: "job.run", Tenant: run.Tenant, Job: run.Job, Run: run.Name, Slot: run.Slot, Attempt: t.Attempt}
		if vm != nil {
			args.VM = vm.Name
		}
		task.Verb, task.Kind, task.Object = api.TaskJobWebhook, api.KindJob, api.Key(run.Tenant, run.Job)
		task.Args, _ = json.Marshal(args) // the year of a slot has four digits
	default:
		name := strings.TrimRight(run.Job[:min(len(run.Job), 30)], "-") + tx.Time.Format("-20060102-150405")
		if task.Verb == api.TaskTemplate {
			name += "-" + t.ID[:8] // images of several VMs share the tenant's names
		}
		task.Kind, task.Object, task.Args = api.KindVM, VMs.key(vm), action.TaskArgs(name)
		task = withJobSafety(tx, task, action, name)
	}
	if tx.counted(activeTasks) >= api.TasksActiveMax/2 { // failover needs tasks too
		return api.Errorf(api.CodeLimit, "%d tasks are active, so jobs submit no more", tx.counted(activeTasks))
	}
	if err := checkTaskLimit(tx, run.Tenant, 1); err != nil {
		return err
	}
	t.Task = task.Name
	submitted, err := submitTask(tx, task)
	if err == nil && task.Verb == api.TaskShutdown && tx.ClusterVersion() >= Version7 { // a later entry sets the power
		credited := *submitted
		credited.By = ByJobRun + t.Run
		Tasks.put(tx, credited)
	}
	return err
}

// ByJobRun precedes the key of a run in the By of its shutdown task.
const ByJobRun = "job:"

// dropJobTask deletes an ended task with the last reference to it. A frequent job would otherwise fill the task retention.
func dropJobTask(tx *Tx, name string) {
	if task := Tasks.Get(tx, name); task != nil && task.Ended() {
		Tasks.delete(tx, name)
	}
}

// endTarget ends an attempt. The target waits for another one, or ends, and its run with the last target.
func endTarget(tx *Tx, t api.JobTarget, in TargetUpdate) {
	run := JobRuns.Get(tx, t.Run)
	if task := Tasks.Get(tx, t.Task); task != nil && !task.Ended() {
		_, _ = CancelTask.run(tx, TaskName{Name: t.Task}) // a task that cannot be cancelled continues
	}
	if until := t.StartedAt.Add(run.Work.Timeout); in.State == api.RunLost {
		if state := *JobStates.Get(tx, api.Key(run.Tenant, run.Job)); until.After(state.HeldUntil) {
			state.HeldUntil = until
			JobStates.put(tx, state)
		}
	}
	t.State, t.Exit, t.Reason = in.State, in.Exit, api.CleanText(in.Reason, api.TextLengthMax)
	if in.LogBytes > 0 {
		room := min(api.JobTailBytesMax, api.JobTailsBytesMax/run.Targets)
		t.LogBytes, t.Tail = in.LogBytes, in.Tail[max(0, len(in.Tail)-room):]
	}
	retry := cmp.Or(run.Work.Retry, &api.JobRetry{})
	again := api.RunWentWrong(t.State) && (t.State != api.RunLost || retry.OnLost) && t.Attempt < retry.Attempts && !t.Cancel && !in.Final
	if again && admitAttempt(tx, run.Tenant, &t) {
		delay := cmp.Or(retry.Delay, api.JobRetryDelay)
		for range t.Attempt - 1 {
			delay = min(2*delay, api.JobRetryDelayMax)
		}
		dropJobTask(tx, t.Task)
		t.State, t.Attempt, t.NotBefore, t.Node, t.Epoch, t.Task = api.RunPending, t.Attempt+1, tx.Time.Add(delay), "", 0, ""
		JobTargets.put(tx, t)
		return
	}
	t.EndedAt, t.NotBefore = tx.Time, time.Time{}
	JobTargets.put(tx, t)
	finishRun(tx, t.Run)
}

// JobReport is the body of job_run.report.
type JobReport struct {
	Node    string         `json:"node"`
	Epoch   uint64         `json:"epoch"`
	Updates []TargetUpdate `json:"updates"`
}

// ReportJobTargets claims attempts (state running) and reports their ends. A node starts a command only after its claim
// is committed. It may report the end at a later epoch, because a command outlives the agent.
var ReportJobTargets = effect("job_run.report", func(tx *Tx, report JobReport) *api.Error {
	return applyEach(tx, report.Updates, func(tx *Tx, in TargetUpdate) *api.Error {
		t, err := activeTarget(tx, in)
		switch {
		case err != nil || in.ID == "" || t.Node == "" || t.Node != report.Node:
			return staleTarget(in)
		case in.State == api.RunRunning && t.State == api.RunAssigned:
			if _, err := liveNode(tx, report.Node, report.Epoch); err != nil {
				return err
			}
			if t.LogNode != t.Node {
				t.LogNode, t.LogBytes, t.Tail = t.Node, 0, nil
			}
			t.State, t.Epoch, t.StartedAt = api.RunRunning, report.Epoch, tx.Time
			JobTargets.put(tx, t)
		case api.RunEnded(in.State) && t.State == api.RunRunning:
			endTarget(tx, t, in)
		default:
			return staleTarget(in)
		}
		return nil
	})
}).forAgents().from(2)
