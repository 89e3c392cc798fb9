package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// RunsOf lists the runs of a job that are in the state, newest first.
func RunsOf(r Reader, job *api.Job) []*api.JobRun {
	newestFirst := func(a, b *api.JobRun) int { return b.Number - a.Number }
	return slices.SortedFunc(JobRuns.Prefix(r, api.Key(job.Tenant, job.Name)+"."), newestFirst)
}

// ActiveRuns lists the pending and running runs of the job with that key.
func ActiveRuns(r Reader, job string) []*api.JobRun {
	return slices.Collect(JobRuns.By(r, "active", job))
}

// TargetsOf lists the targets of a run by name.
func TargetsOf(r Reader, run *api.JobRun) []*api.JobTarget {
	return slices.Collect(JobTargets.Prefix(r, JobRuns.key(run)+"/"))
}

// createRun stores a run, and state with it. A run that comes with a reason, or that overlap excludes, is skipped.
// It returns nil if the quota leaves no record of the run.
func createRun(tx *Tx, job *api.Job, state api.JobState, run api.JobRun) *api.JobRun {
	if !admitRun(tx, &state, &run) {
		return nil
	}
	state.Runs++
	JobStates.put(tx, state)
	run.Meta = api.Meta{Name: api.JobRunName(job.Name, state.Runs), Tenant: job.Tenant, Labels: job.Labels}
	run.Job, run.JobID, run.Number, run.State, run.Trace = job.Name, job.ID, state.Runs, api.RunPending, tx.trace
	active, overlap := ActiveRuns(tx, Jobs.key(job)), cmp.Or(job.Overlap, api.OverlapSkip)
	switch {
	case run.Reason != "" || len(active) == 0:
	case len(active) >= api.JobRunsActiveMax:
		run.Reason = fmt.Sprintf("%d runs are already active", len(active))
	case overlap == api.OverlapSkip && run.Trigger == api.TriggerSchedule && slices.ContainsFunc(active, onAllTargets):
		run.Reason = fmt.Sprintf("run %d was still %s, and overlap is skip", active[0].Number, active[0].State)
	case overlap == api.OverlapReplace && run.Trigger != api.TriggerMissed && run.OnlyID == "":
		for _, older := range active {
			cancelRun(tx, older, fmt.Sprintf("replaced by run %d", run.Number))
		}
	}
	if run.Reason != "" {
		return endRun(tx, run, api.RunSkipped)
	}
	return JobRuns.put(tx, run)
}

func onAllTargets(run *api.JobRun) bool { return run.OnlyID == "" }

// endRun stores the result of a run, trims the job's history, and starts the jobs that waited for this success.
func endRun(tx *Tx, run api.JobRun, result string) *api.JobRun {
	key := api.Key(run.Tenant, run.Job)
	run.State, run.EndedAt, run.Work, run.Reason = result, tx.Time, nil, api.CleanText(run.Reason, api.TextLengthMax)
	stored, state := JobRuns.put(tx, run), *JobStates.Get(tx, key)
	inconclusive := result == api.RunSkipped || result == api.RunCancelled && tx.ClusterVersion() >= 3
	whole := run.OnlyID == "" // success on one target says nothing about the others
	if !whole && result == api.RunDone && !failedOnlyOn(tx, key, run.OnlyID) {
		inconclusive = true
	}
	if !inconclusive || !api.RunWentWrong(state.LastResult) { // such a run does not hide a failure
		state.LastResult, state.LastEndedAt = result, tx.Time
	}
	switch result {
	case api.RunDone:
		state.Done++
		if whole {
			state.LastSuccess = tx.Index
		}
	case api.RunCancelled:
		state.Cancelled++
	case api.RunSkipped:
		state.Skipped++
	default:
		state.Failed++
	}
	JobStates.put(tx, state)
	if state.Runs > api.JobRunsKept {
		// The runs that ended first go first: a long run must outlast the slots that were skipped meanwhile.
		ended := slices.DeleteFunc(RunsOf(tx, Jobs.Get(tx, key)), func(r *api.JobRun) bool { return !api.RunEnded(r.State) || r == stored })
		slices.SortStableFunc(ended, func(a, b *api.JobRun) int { return cmp.Compare(b.Modified, a.Modified) })
		for _, old := range ended[min(len(ended), api.JobRunsKept-1):] {
			deleteRun(tx, old)
		}
	}
	if result == api.RunDone && whole {
		startDependents(tx, key)
	}
	return stored
}

// failedOnlyOn reports whether the failures since a job's last success were all of runs that were limited to one target.
func failedOnlyOn(r Reader, job, targetID string) (found bool) {
	for run := range JobRuns.Prefix(r, job+".") {
		if api.RunWentWrong(run.State) && run.Modified > JobStates.Get(r, job).LastSuccess {
			if run.OnlyID != targetID {
				return false
			}
			found = true
		}
	}
	return found
}

func startDependents(tx *Tx, required string) {
	for _, job := range slices.Collect(Jobs.By(tx, "requires", required)) {
		key := Jobs.key(job)
		waiting := slices.ContainsFunc(ActiveRuns(tx, key), func(r *api.JobRun) bool { return r.State == api.RunPending && onAllTargets(r) })
		if !job.Scheduled() && !job.Disabled && !Suspended(tx, job.Tenant) && !waiting && UnmetRequirement(tx, job) == "" {
			createRun(tx, job, *JobStates.Get(tx, key), api.JobRun{Trigger: api.TriggerRequires, Slot: tx.Time.Truncate(time.Second)})
		}
	}
}

func deleteRun(tx *Tx, run *api.JobRun) {
	for _, t := range TargetsOf(tx, run) {
		JobTargets.delete(tx, t.Name)
		dropJobTask(tx, t.Task)
	}
	JobRuns.delete(tx, JobRuns.key(run))
}

// cancelRun ends what has not started. A command that runs is stopped by its node, which then reports.
func cancelRun(tx *Tx, run *api.JobRun, reason string) {
	if run = JobRuns.Get(tx, JobRuns.key(run)); run == nil || api.RunEnded(run.State) || run.Cancel {
		return
	}
	cancelled := *run
	cancelled.Cancel, cancelled.Reason = true, reason
	if run.State == api.RunPending {
		endRun(tx, cancelled, api.RunCancelled)
		return
	}
	JobRuns.put(tx, cancelled)
	for _, row := range slices.Collect(JobTargets.By(tx, "active", JobRuns.key(run))) {
		t := *row
		if t.Cancel = true; t.State == api.RunRunning && t.Node != "" {
			JobTargets.put(tx, t)
		} else {
			endTarget(tx, t, TargetUpdate{State: api.RunCancelled})
		}
	}
}

// finishRun ends a run whose targets have all ended, with the worst of their results.
func finishRun(tx *Tx, key string) {
	if first(JobTargets.By(tx, "active", key)) != nil {
		return
	}
	run := *JobRuns.Get(tx, key)
	order := []string{api.RunSkipped, api.RunDone, api.RunFailed, api.RunTimedOut, api.RunCancelled, api.RunLost}
	worst := slices.MaxFunc(TargetsOf(tx, &run), func(a, b *api.JobTarget) int {
		return slices.Index(order, a.State) - slices.Index(order, b.State)
	})
	if run.Exit = worst.Exit; worst.State == api.RunDone {
		run.Reason = ""
	} else if worst.State != api.RunCancelled || !run.Cancel {
		run.Reason = worst.Label() + ": " + worst.Reason
	}
	endRun(tx, run, worst.State)
}

// RequirementTimedOut begins the reason of a run that was skipped after waiting for a required job.
const RequirementTimedOut = "a required job did not succeed in time"

// UnmetRequirement names a required job that has not succeeded since the job last started; empty: there is none.
func UnmetRequirement(r Reader, job *api.Job) string {
	own := JobStates.Get(r, Jobs.key(job))
	for _, name := range job.Requires {
		if other := JobStates.Get(r, api.Key(job.Tenant, name)); other == nil || other.LastSuccess <= own.LastStart {
			return name
		}
	}
	return ""
}

// RunObstacle says what a pending run waits for; empty: it may start.
func RunObstacle(r Reader, run *api.JobRun, now time.Time) string {
	key := api.Key(run.Tenant, run.Job)
	job := Jobs.Get(r, key)
	for other := range JobRuns.By(r, "active", key) {
		if job.Overlap != api.OverlapAllow && (other.State == api.RunRunning || other.Number < run.Number && !run.Force) {
			return fmt.Sprintf("waits for run %d of this job", other.Number)
		}
	}
	if name := UnmetRequirement(r, job); name != "" && !run.Force {
		return "waits for a success of the required job " + name
	}
	names := slices.Clone(job.Conflicts)
	for other := range Jobs.By(r, "conflicts", key) {
		names = append(names, other.Name)
	}
	for _, name := range names {
		for other := range JobRuns.By(r, "active", api.Key(run.Tenant, name)) {
			if other.State == api.RunRunning {
				return fmt.Sprintf("waits for run %d of the conflicting job %s", other.Number, name)
			}
		}
		if state := JobStates.Get(r, api.Key(run.Tenant, name)); state != nil && state.HeldUntil.After(now) {
			return fmt.Sprintf("waits until %s: a lost run of the conflicting job %s may still be running",
				state.HeldUntil.Format(time.RFC3339), name)
		}
	}
	return ""
}

// RunStart starts a pending run on its targets, or ends it without starting.
type RunStart struct {
	Run      string       `json:"run"`      // key
	Revision uint64       `json:"revision"` // of the job
	Targets  []TargetName `json:"targets,omitzero"`
	State    string       `json:"state,omitzero"` // without targets: skipped or failed
	Reason   string       `json:"reason,omitzero"`
}

// TargetName names a node or a VM.
type TargetName struct {
	Name string `json:"name"`
	VMID string `json:"vm_id,omitzero"`
}

// JobStep is one decision of the leader. Exactly one field is set.
type JobStep struct {
	Start  *RunStart     `json:"start,omitzero"`
	Update *TargetUpdate `json:"update,omitzero"`
}

// JobDispatch is the body of job_run.dispatch.
type JobDispatch struct {
	Steps []JobStep `json:"steps"`
}

// DispatchJobRuns applies the leader's decisions in order. Overlap, requirements and conflicts are enforced here.
var DispatchJobRuns = effect("job_run.dispatch", func(tx *Tx, in JobDispatch) *api.Error {
	return applyEach(tx, in.Steps, func(tx *Tx, step JobStep) *api.Error {
		switch {
		case step.Start != nil:
			return startRun(tx, step.Start)
		case step.Update != nil:
			return steerTarget(tx, *step.Update)
		}
		return api.Invalid("steps", "has an empty step")
	})
}).from(2)

// NewTarget is a target as it is when its run starts.
func NewTarget(run string, name TargetName) api.JobTarget {
	return api.JobTarget{Name: run + "/" + name.Name, Run: run, Target: name.Name, VMID: name.VMID,
		State: api.RunPending, Attempt: 1}
}

func startRun(tx *Tx, in *RunStart) *api.Error {
	row := JobRuns.Get(tx, in.Run)
	if row == nil || row.State != api.RunPending || Jobs.base.revision(tx, api.Key(row.Tenant, row.Job)) != in.Revision {
		return api.Errorf(api.CodeConflict, "has changed").On(api.KindJobRun, in.Run)
	}
	run, key := *row, api.Key(row.Tenant, row.Job)
	if len(in.Targets) == 0 {
		if in.State != api.RunSkipped && in.State != api.RunFailed {
			return api.Invalid("state", "is %q", in.State).Allow("skipped, failed")
		}
		run.Reason = in.Reason
		endRun(tx, run, in.State)
		return nil
	}
	if obstacle := RunObstacle(tx, row, tx.Time); obstacle != "" {
		return api.Errorf(api.CodeConflict, "%s", obstacle).On(api.KindJobRun, in.Run)
	}
	if refusal := chargeJobRuns(tx, run.Tenant, int64(len(in.Targets)-1)); refusal != nil { // createRun has charged the first
		run.Reason = fmt.Sprintf("it needs %d more runs for its other targets, but %s", len(in.Targets)-1, refusal.Message)
		endRun(tx, run, api.RunFailed)
		return nil
	}
	run.State, run.StartedAt, run.Targets, run.Work = api.RunRunning, tx.Time, len(in.Targets), Jobs.Get(tx, key).Work()
	run.OnHosts = run.Work.Host != nil
	JobRuns.put(tx, run)
	if state := *JobStates.Get(tx, key); len(Jobs.Get(tx, key).Requires) > 0 && run.OnlyID == "" {
		state.LastStart = tx.Index
		JobStates.put(tx, state)
	}
	for _, name := range in.Targets {
		JobTargets.put(tx, NewTarget(in.Run, name))
	}
	return nil
}
