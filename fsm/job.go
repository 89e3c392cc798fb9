package fsm

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// The tables of jobs.
var (
	// Jobs is the table of api.Job.
	Jobs = table[api.Job](api.KindJob,
		refers("secret", api.KindSecret, func(j *api.Job) []string { return keysIn(j.Tenant, j.Work().Secrets()) }),
		refers("plugin", api.KindPlugin, func(j *api.Job) []string { return valueIf(j.Work().Plugin() != "", j.Work().Plugin()) }),
		indexed("named_vm", func(j *api.Job) []string { return namedByJob(j).indexValues(j.Tenant) }),
		indexed("requires", func(j *api.Job) []string { return keysIn(j.Tenant, j.Requires) }),
		indexed("conflicts", func(j *api.Job) []string { return keysIn(j.Tenant, j.Conflicts) }))
	// JobStates has one row for each job.
	JobStates = table[api.JobState](api.KindJobState)
	// JobRuns is the table of api.JobRun. The index "active" has the runs that have not ended, by the key of their job.
	JobRuns = table[api.JobRun](api.KindJobRun, indexed("active", func(r *api.JobRun) []string {
		return valueIf(!api.RunEnded(r.State), api.Key(r.Tenant, r.Job))
	}))
	// JobTargets is the table of api.JobTarget. The API does not show it, because it holds output.
	JobTargets = table[api.JobTarget]("job_target", since[api.JobTarget](2),
		indexed("active", func(t *api.JobTarget) []string { return valueIf(!api.RunEnded(t.State), t.Run) }),
		indexed("node", func(t *api.JobTarget) []string { return valueIf(!api.RunEnded(t.State), t.Node) }))
	// JobHosts has a row for each node that runs host commands.
	JobHosts = table[api.JobHostNode]("job_host", since[api.JobHostNode](2))
)

func jobService() service {
	return service{tables: []anyTable{Jobs, JobStates, JobRuns, JobTargets, JobHosts, JobUsages},
		transitions: []erasable{FireJobs, ExecuteJob, RetryJob, CancelJob, DispatchJobRuns, ReportJobTargets, ReportJobHost},
		rules:       map[string]any{api.KindJob: rule[api.Job](checkJob)}}
}

func keysIn(tenant string, names []string) (keys []string) {
	for _, name := range names {
		keys = append(keys, api.Key(tenant, name))
	}
	return keys
}

func valueIf(condition bool, value string) []string {
	if !condition {
		return nil
	}
	return []string{value}
}

// checkJob keeps the state of a job. Deleting a job deletes its runs, and their nodes then stop the commands.
func checkJob(tx *Tx, before, after *api.Job) *api.Error {
	if after == nil {
		for _, run := range RunsOf(tx, before) {
			cancelRun(tx, run, "the job was deleted")
			deleteRun(tx, run)
		}
		JobStates.delete(tx, Jobs.key(before))
		return nil
	}
	if err := bindJobVMs(tx, before, after); err != nil {
		return err
	}
	var state api.JobState
	if before != nil {
		state = *JobStates.Get(tx, Jobs.key(before))
	} else if Jobs.Len(tx) >= api.JobsMax {
		return api.Errorf(api.CodeLimit, "the cluster has %d jobs", api.JobsMax).Allow("at most %d", api.JobsMax)
	}
	if before == nil || before.Disabled != after.Disabled || before.Cron != after.Cron || before.Every != after.Every ||
		!before.At.Equal(after.At) || before.TimeZone != after.TimeZone || before.Spread != after.Spread {
		state.LastSlot = tx.Time
	}
	state.Name, state.Tenant, state.Labels = after.Name, after.Tenant, after.Labels
	state.Owner, state.OwnerID = tx.By, PrincipalID(tx, tx.By)
	JobStates.put(tx, state)
	return nil
}

// restartJobs lets schedules begin now. After a cluster restore, whatever was due since the backup may have run already.
func restartJobs(tx *Tx) {
	for _, run := range slices.Collect(JobRuns.Ordered(tx, "active")) {
		cancelRun(tx, run, "the cluster was restored from a backup")
	}
	for _, row := range slices.Collect(JobStates.All(tx)) {
		state := *row
		state.LastSlot = tx.Time
		JobStates.put(tx, state)
	}
}

// PrincipalID is the ID of a user or key as the journal names it; empty: it does not exist.
func PrincipalID(r Reader, principal string) string {
	if name, ok := strings.CutPrefix(principal, UserPrincipal("")); ok && Users.Get(r, name) != nil {
		return Users.Get(r, name).ID
	}
	if name, ok := strings.CutPrefix(principal, KeyPrincipal("")); ok && APIKeys.Get(r, name) != nil {
		return APIKeys.Get(r, name).ID
	}
	return ""
}

// checkJobRelations runs at the end of an entry, so that the jobs of one file may name each other in any order.
func checkJobRelations(tx *Tx) *api.Error {
	for _, c := range tx.changes {
		if c.kind != api.KindJob {
			continue
		}
		job := Jobs.Get(tx, c.key)
		for _, field := range []string{"requires", "conflicts"} {
			if job == nil {
				if other := first(Jobs.By(tx, field, c.key)); other != nil {
					return api.Errorf(api.CodeConflict, "is named in %s of job %s", field, other.Name).On(api.KindJob, c.key).
						Do("change or delete that job first").Naming(api.KindJob, keyOf(&other.Meta))
				}
				continue
			}
			for _, key := range keysIn(job.Tenant, map[string][]string{"requires": job.Requires, "conflicts": job.Conflicts}[field]) {
				if Jobs.Get(tx, key) == nil {
					return missing(field, api.KindJob, key).On(api.KindJob, c.key)
				}
			}
		}
		if job == nil {
			continue
		}
		if path := requirePath(tx, job, job.Name, map[string]bool{}); path != nil {
			cycle := api.CleanText(job.Name+" -> "+strings.Join(path, " -> "), api.TextLengthMax)
			return api.Invalid("requires", "forms a cycle: %s", cycle).On(api.KindJob, c.key)
		}
	}
	return nil
}

// requirePath finds a chain of requirements from a job to the job named goal.
func requirePath(r Reader, from *api.Job, goal string, seen map[string]bool) []string {
	for _, name := range from.Requires {
		if name == goal {
			return []string{name}
		}
		if next := Jobs.Get(r, api.Key(from.Tenant, name)); next != nil && !seen[name] {
			seen[name] = true
			if path := requirePath(r, next, goal, seen); path != nil {
				return append([]string{name}, path...)
			}
		}
	}
	return nil
}

// applyEach applies the items of a batch. An item that is refused must have written nothing, and does not affect the
// others. The entry is refused only if all are.
func applyEach[T any](tx *Tx, items []T, apply func(*Tx, T) *api.Error) *api.Error {
	refusal, applied := api.Invalid("body", "is empty"), false
	for _, item := range items {
		if err := apply(tx, item); err != nil {
			refusal = err
		} else {
			applied = true
		}
	}
	if applied {
		return nil
	}
	return refusal
}

// JobSlot is a slot that has come. The leader computes it, because Apply never loads a time zone.
type JobSlot struct {
	Job      string    `json:"job"`      // key
	Revision uint64    `json:"revision"` // from which the slot was computed
	Slot     time.Time `json:"slot"`
	Late     bool      `json:"late,omitzero"`   // it was missed and runs anyway
	Skip     bool      `json:"skip,omitzero"`   // it was missed and does not run
	Missed   int       `json:"missed,omitzero"` // slots up to this one that get no run
}

// JobSlots is the body of job.fire.
type JobSlots struct {
	Slots []JobSlot `json:"slots"`
}

// FireJobs creates the run of each slot and advances the job's last slot together, so no slot fires twice.
var FireJobs = effect("job.fire", func(tx *Tx, in JobSlots) *api.Error { return applyEach(tx, in.Slots, fireSlot) }).from(2)

func fireSlot(tx *Tx, in JobSlot) *api.Error {
	job := Jobs.Get(tx, in.Job)
	if job == nil || job.Modified != in.Revision || job.Disabled || Suspended(tx, job.Tenant) {
		return api.Errorf(api.CodeConflict, "has changed").On(api.KindJob, in.Job)
	}
	state := *JobStates.Get(tx, in.Job)
	if !in.Slot.After(state.LastSlot) || in.Slot.After(tx.Time) || in.Missed < 0 {
		return api.Errorf(api.CodeConflict, "slot %s is not due", in.Slot.Format(time.RFC3339)).On(api.KindJob, in.Job)
	}
	state.LastSlot, state.Missed = in.Slot, state.Missed+in.Missed
	run := api.JobRun{Trigger: api.TriggerSchedule, Slot: in.Slot, Missed: in.Missed}
	if in.Late || in.Skip {
		run.Trigger = api.TriggerMissed
	}
	if in.Skip {
		run.Reason = "missed while the cluster had no leader"
	}
	createRun(tx, job, state, run)
	return nil
}

// JobRequest is the body of job.execute, job.retry and job.cancel.
type JobRequest struct {
	Job      string `json:"job"`               // key
	Revision uint64 `json:"revision,omitzero"` // for which the caller's permissions were checked; not of job.cancel
	Number   int    `json:"number,omitzero"`   // of a run
	Force    bool   `json:"force,omitzero"`
	Target   string `json:"target,omitzero" since:"3"` // of job.execute: name of the only VM or node to run on
}

func requestedJob(tx *Tx, in JobRequest) (*api.Job, *api.Error) {
	if have := Jobs.base.revision(tx, in.Job); have == 0 || have != in.Revision {
		return nil, Jobs.base.conflict(in.Job, have, in.Revision)
	}
	if len(ActiveRuns(tx, in.Job)) >= api.JobRunsActiveMax {
		return nil, api.Errorf(api.CodeLimit, "has %d active runs", api.JobRunsActiveMax).On(api.KindJob, in.Job).Do("wait, or cancel them")
	}
	job := Jobs.Get(tx, in.Job)
	if err := CheckJobQuota(tx, job.Tenant, 1, tx.Time); err != nil {
		return nil, err.On(api.KindJob, in.Job)
	}
	return job, nil
}

// ExecuteJob runs a job now, even if it is disabled.
var ExecuteJob = transition("job.execute", JobRuns, func(tx *Tx, in JobRequest) (*api.JobRun, *api.Error) {
	job, err := requestedJob(tx, in)
	if err != nil {
		return nil, err
	}
	run := api.JobRun{Trigger: api.TriggerManual, Slot: tx.Time.Truncate(time.Second), By: tx.By, Force: in.Force}
	if in.Target != "" {
		run.OnlyID, err = selectedTarget(tx, job, in.Target)
		if err != nil {
			return nil, err
		}
	}
	return createRun(tx, job, *JobStates.Get(tx, in.Job), run), nil
}).forUsers().from(2)

// selectedTarget returns the ID of the VM or node of that name, if the job selects it.
func selectedTarget(r Reader, job *api.Job, name string) (string, *api.Error) {
	work := job.Work()
	if vm := VMs.Get(r, api.Key(job.Tenant, name)); vm != nil && job.Covers(vm) {
		return vm.ID, nil
	}
	if node := Nodes.Get(r, name); node != nil && work.Host != nil && !node.Witness && api.MatchLabels(node.Labels, work.Host.Nodes) {
		return node.ID, nil
	}
	return "", api.Invalid("target", "the job does not select %.64q", name).On(api.KindJob, Jobs.key(job)).
		Allow("a VM or node with the labels that the job selects")
}

// RetryJob repeats a run for the same slot, on the targets that did not succeed.
var RetryJob = transition("job.retry", JobRuns, func(tx *Tx, in JobRequest) (*api.JobRun, *api.Error) {
	job, err := requestedJob(tx, in)
	if err != nil {
		return nil, err
	}
	runs := RunsOf(tx, job)
	at := slices.IndexFunc(runs, func(r *api.JobRun) bool { return r.Number == in.Number || in.Number == 0 && api.RunWentWrong(r.State) })
	if at < 0 || !api.RunEnded(runs[at].State) || runs[at].State == api.RunDone {
		return nil, api.Errorf(api.CodeConflict, "has no such run that ended without success").On(api.KindJob, in.Job).
			Do("see: debvisor job history %s", job.Name)
	}
	for _, newer := range runs[:at] {
		if in.Number == 0 && newer.Trigger == api.TriggerRetry && newer.Slot.Equal(runs[at].Slot) &&
			(newer.State == api.RunDone || !api.RunEnded(newer.State)) {
			return nil, api.Errorf(api.CodeConflict, "run %d already retries run %d, and is %s", newer.Number, runs[at].Number, newer.State).
				On(api.KindJob, in.Job).Do("repeat it anyway with --run %d", runs[at].Number).
				Unless("run", "to repeat the earlier run anyway, choose that run")
		}
	}
	run := api.JobRun{Trigger: api.TriggerRetry, Slot: runs[at].Slot, By: tx.By, Force: true, Except: slices.Clone(runs[at].Except),
		OnlyID: runs[at].OnlyID}
	for _, t := range TargetsOf(tx, runs[at]) {
		if t.State == api.RunDone {
			run.Except = append(run.Except, t.Target)
		}
	}
	return createRun(tx, job, *JobStates.Get(tx, in.Job), run), nil
}).forUsers().from(2)

// CancelJob cancels one run of a job, or all that are active.
var CancelJob = effect("job.cancel", func(tx *Tx, in JobRequest) *api.Error {
	if Jobs.Get(tx, in.Job) == nil {
		return Jobs.base.conflict(in.Job, 0, 0)
	}
	runs := slices.DeleteFunc(ActiveRuns(tx, in.Job), func(r *api.JobRun) bool { return in.Number != 0 && r.Number != in.Number })
	if len(runs) == 0 {
		return api.Errorf(api.CodeConflict, "has no such pending or running run").On(api.KindJob, in.Job)
	}
	for _, run := range runs {
		cancelRun(tx, run, "requested by "+tx.By)
	}
	return nil
}).forUsers().from(2)

// JobHostReport is the body of job_host.report.
type JobHostReport struct {
	Node    string `json:"node"`
	Enabled bool   `json:"enabled,omitzero"`
}

// ReportJobHost records whether a node runs host commands. It only steers the choice of a node; the node itself decides.
var ReportJobHost = effect("job_host.report", func(tx *Tx, in JobHostReport) *api.Error {
	if Nodes.Get(tx, in.Node) == nil {
		return Nodes.base.conflict(in.Node, 0, 0)
	}
	if JobHosts.delete(tx, in.Node); in.Enabled {
		JobHosts.put(tx, api.JobHostNode{Name: in.Node})
	}
	return nil
}).forAgents().from(2)
