package api

import (
	"cmp"
	"strconv"
	"time"
)

// The kinds that record what jobs did.
const (
	KindJobState = "job_state"
	KindJobRun   = "job_run"
)

var (
	jobStateKind = describe[JobState](Kind{Name: KindJobState, Plural: "job_states", TenantScope: true, Access: AccessWorkload, Since: 2})
	jobRunKind   = describe[JobRun](Kind{Name: KindJobRun, Plural: "job_runs", TenantScope: true, Access: AccessWorkload, Since: 2})
)

// Limits of runs.
const (
	JobRunsKept       = 20   // ended runs of one job in the state; the audit log has older ones
	JobRunsActiveMax  = 110  // pending and running runs of one job
	JobRunsRunningMax = 1000 // of one tenant
	JobMissedRunsMax  = 100  // that misfire = "all" makes up for
	JobHistoryMax     = 1000 // runs in one request
	JobCommandsMax    = 256  // at a time on one node
	JobLogBytesMax    = 1 << 20
	JobTailBytesMax   = 4 << 10  // of the output of one target, replicated
	JobTailsBytesMax  = 64 << 10 // of all targets of a run
	JobMisfireAfter   = time.Minute
	JobQuotaPeriod    = 24 * time.Hour // of Quota.JobRunsPerDay
)

// The states of a run and of its targets. All but the first three are final.
const (
	RunPending   = "pending"
	RunAssigned  = "assigned" // of a target: its node has not claimed it yet
	RunRunning   = "running"
	RunDone      = "done"
	RunFailed    = "failed"
	RunTimedOut  = "timed_out"
	RunCancelled = "cancelled"
	RunSkipped   = "skipped"
	RunLost      = "lost" // the outcome is unknown
)

// RunEnded reports whether the state of a run or a target is final.
func RunEnded(state string) bool {
	return state == RunDone || state == RunCancelled || state == RunSkipped || RunWentWrong(state)
}

// RunWentWrong reports whether a state counts as a failure.
func RunWentWrong(state string) bool {
	return state == RunFailed || state == RunTimedOut || state == RunLost
}

// What started a run.
const (
	TriggerSchedule = "schedule"
	TriggerMissed   = "missed"
	TriggerRequires = "requires"
	TriggerManual   = "manual"
	TriggerRetry    = "retry"
)

// JobState is what the cluster keeps about the job of the same name.
type JobState struct {
	Meta
	Owner   string `json:"owner"`             // last saved the job, e.g. user:ada
	OwnerID string `json:"owner_id,omitzero"` // ID of that user or key

	LastSlot    time.Time `json:"last_slot"`             // no slot up to this time fires again
	LastStart   uint64    `json:"last_start,omitzero"`   // log index of the last start; kept only with requires
	LastSuccess uint64    `json:"last_success,omitzero"` // log index at which a run last succeeded
	LastResult  string    `json:"last_result,omitzero"`  // state of the run that ended last; a failure outlasts skips and cancellations
	LastEndedAt time.Time `json:"last_ended_at,omitzero"`
	HeldUntil   time.Time `json:"held_until,omitzero"` // a lost run keeps conflicting jobs waiting until then

	Runs      int `json:"runs,omitzero"` // also the number of the newest run
	Done      int `json:"done,omitzero"`
	Failed    int `json:"failed,omitzero"` // including timed out and lost
	Cancelled int `json:"cancelled,omitzero"`
	Skipped   int `json:"skipped,omitzero"`
	Missed    int `json:"missed,omitzero"` // slots without a run of their own

	OverQuota bool `json:"over_quota,omitzero" since:"3"` // the tenant's quota refused the job's last run
}

// Active is the number of pending and running runs.
func (s *JobState) Active() int { return s.Runs - s.Done - s.Failed - s.Cancelled - s.Skipped }

// Validate implements Object. Only transitions write the kind.
func (*JobState) Validate() error { return nil }

// JobRun is one run of a job, or the record of a slot that did not run. It has the labels of its job.
type JobRun struct {
	Meta                // Name is JOB.NUMBER
	Job       string    `json:"job"`
	JobID     string    `json:"job_id"`
	Number    int       `json:"number"`
	Trigger   string    `json:"trigger"`         // schedule, missed, requires, manual or retry
	Slot      time.Time `json:"slot"`            // when it was due
	Missed    int       `json:"missed,omitzero"` // missed slots that this record stands for
	By        string    `json:"by,omitzero"`     // who requested it
	State     string    `json:"state"`           // pending, running, done, failed, timed_out, cancelled, skipped or lost
	Reason    string    `json:"reason,omitzero"`
	Exit      int       `json:"exit_code,omitzero"` // of the first target that failed
	Cancel    bool      `json:"cancel,omitzero"`    // cancellation was requested
	Force     bool      `json:"force,omitzero"`     // it does not wait for required jobs
	Except    []string  `json:"except,omitzero"`    // of a retry: targets that already succeeded
	Targets   int       `json:"targets,omitzero"`   // how many nodes or VMs
	OnHosts   bool      `json:"on_hosts,omitzero"`  // it runs a host command
	Work      *JobWork  `json:"work,omitzero"`      // while it runs
	StartedAt time.Time `json:"started_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
	Trace     string    `json:"trace,omitzero"` // W3C traceparent of the request that created it

	OnlyID string `json:"only_id,omitzero" since:"3"` // ID of the one VM or node to which the run is limited
}

// Validate implements Object. Only transitions write the kind.
func (*JobRun) Validate() error { return nil }

// JobRunName is the name of a run.
func JobRunName(job string, number int) string { return job + "." + strconv.Itoa(number) }

// JobTargetAny is the name of the target of a host command on one node, and of a webhook without VMs.
const JobTargetAny = "any"

// JobTarget is the work of a run on one node or VM.
type JobTarget struct {
	Meta                // Name is TENANT/RUN/TARGET
	Run       string    `json:"run"`    // key
	Target    string    `json:"target"` // name of the node or VM, or "any"
	VMID      string    `json:"vm_id,omitzero"`
	State     string    `json:"state"`
	Attempt   int       `json:"attempt"` // from 1
	Node      string    `json:"node,omitzero"`
	Epoch     uint64    `json:"epoch,omitzero"` // of the node when it claimed the attempt
	Task      string    `json:"task,omitzero"`  // of an action
	Cancel    bool      `json:"cancel,omitzero"`
	Exit      int       `json:"exit_code,omitzero"`
	Reason    string    `json:"reason,omitzero"` // of a pending target: why its last attempt failed
	NotBefore time.Time `json:"not_before,omitzero"`
	StartedAt time.Time `json:"started_at,omitzero"` // of the attempt
	EndedAt   time.Time `json:"ended_at,omitzero"`
	LogNode   string    `json:"log_node,omitzero"`              // has the output
	LogBytes  int64     `json:"log_bytes,omitzero"`             // size of the output on that node
	Tail      []byte    `json:"tail,omitzero" private:"secret"` // end of the output, with secrets masked
}

// Validate implements Object. Only transitions write the kind.
func (*JobTarget) Validate() error { return nil }

// Label names the node or VM of the target.
func (t *JobTarget) Label() string {
	if t.Target == JobTargetAny && t.VMID == "" {
		return cmp.Or(t.Node, t.LogNode, "target")
	}
	return t.Target
}

// JobHostNode records that the node of that name runs host commands.
type JobHostNode struct{ Meta }

// Validate implements Object. Only transitions write the kind.
func (*JobHostNode) Validate() error { return nil }

// JobUsage counts the job runs of the tenant of that name, on the last day that had any.
type JobUsage struct {
	Meta
	Day  time.Time `json:"day"` // 00:00 UTC
	Runs int64     `json:"runs"`
}

// Validate implements Object. Only transitions write the kind.
func (*JobUsage) Validate() error { return nil }

// JobExecuteArgs is the body of a request to run a job now.
type JobExecuteArgs struct {
	Force  bool   `json:"force,omitzero"`  // do not wait for required jobs
	Target string `json:"target,omitzero"` // run only on this VM or node, which the job must select
}

// JobRunArgs is the body of a request to cancel or retry.
type JobRunArgs struct {
	Number int `json:"number,omitzero"` // of a run; default: all active runs for cancel, the last failed run for retry
}

// JobStatus is a job with its state and its recent runs.
type JobStatus struct {
	Job     *Job        `json:"job"`
	State   *JobState   `json:"state"`
	Summary string      `json:"summary"` // explains the present wait, or the last result
	Next    []time.Time `json:"next"`
	Runs    []*JobRun   `json:"runs"` // newest first; the reason of a pending run says what it waits for
	Stats   JobStats    `json:"stats"`

	Conditions []Condition `json:"conditions,omitzero"` // worst first; a disabled job has none
}

// JobStats summarizes a job. The percentiles cover the runs in the state.
type JobStats struct {
	SuccessRate float64       `json:"success_rate"` // 0 to 1, of all runs that succeeded or failed
	Samples     int           `json:"samples"`
	DurationP50 time.Duration `json:"duration_p50_ns"`
	DurationP95 time.Duration `json:"duration_p95_ns"`
	LatenessP50 time.Duration `json:"lateness_p50_ns"` // from the slot to the start of the run
	LatenessP95 time.Duration `json:"lateness_p95_ns"`
}

// JobRunDetail is a run with its targets, without their output.
type JobRunDetail struct {
	Run     *JobRun      `json:"run"`
	Targets []*JobTarget `json:"targets"`
}

// JobLog is a piece of the output of a target.
type JobLog struct {
	Data   []byte `json:"data"`          // stdout and stderr, with secrets masked
	Offset int64  `json:"offset"`        // where the next request continues
	Node   string `json:"node,omitzero"` // that the offset refers to
	More   bool   `json:"more,omitzero"` // more is available at once
	Note   string `json:"note,omitzero"` // why the output is incomplete
}
