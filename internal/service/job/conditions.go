package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	grace       = 2 * time.Minute      // for the leader to fire a slot, start a run, or end an attempt
	runLimitMax = 366 * 24 * time.Hour // keeps the product of the limits of a run from overflowing
	overdueText = "job %s is overdue: %s"

	unblockAdvice = "Finish or remove what the run waits for, or cancel the run."
)

// history is what the state knows about the runs of a job. It has only the last api.JobRunsKept that ended.
type history struct {
	job     *api.Job
	state   *api.JobState
	queue   []*api.JobRun // the runs that have not ended, oldest first
	active  []*api.JobRun // those of them that are not limited to one target
	success *api.JobRun   // the last one, or nil
	failure *api.JobRun   // the last one after that success, or nil
	misses  []*api.JobRun // automatic runs that ended after that success, newest first
	limited bool          // some of the runs are limited to one target
}

func historyOf(view *fsm.View, job *api.Job) *history {
	h := &history{job: job, state: fsm.JobStates.Get(view, api.Key(job.Tenant, job.Name))}
	repaired := map[string]bool{} // IDs of the targets on which a later limited run succeeded
	for _, run := range fsm.RunsOf(view, job) {
		h.limited = h.limited || run.OnlyID != ""
		switch {
		case !api.RunEnded(run.State):
			h.queue = append(h.queue, run)
		case run.OnlyID != "" && (run.State == api.RunDone || repaired[run.OnlyID]):
			repaired[run.OnlyID] = true
		case run.State == api.RunDone && run.Modified == h.state.LastSuccess:
			h.success = run
		case run.Modified > h.state.LastSuccess && !Overlapped(run):
			run = Shared(view, run)
			if h.failure == nil && api.RunWentWrong(run.State) {
				h.failure = run
			}
			if run.Trigger != api.TriggerManual && run.Trigger != api.TriggerRetry {
				h.misses = append(h.misses, run)
			}
		}
	}
	slices.Reverse(h.queue)
	h.active = slices.DeleteFunc(slices.Clone(h.queue), func(run *api.JobRun) bool { return run.OnlyID != "" })
	return h
}

// Failed reports whether a job is enabled, and has failed since its last success.
func Failed(view *fsm.View, job *api.Job) bool { return !job.Disabled && historyOf(view, job).failed() }

// failed looks beyond the last result, which a cancellation overwrites before cluster version 3.
func (h *history) failed() bool {
	return h.failure != nil || api.RunWentWrong(h.state.LastResult) || h.state.Failed > 0 && h.state.Done == 0
}

func judgeJobs(r *service.Report) {
	for job := range r.Jobs() {
		if job.Disabled || fsm.Suspended(r.View, job.Tenant) {
			continue
		}
		h := historyOf(r.View, job)
		h.judgeResult(r)
		if job.Scheduled() || len(job.Requires) > 0 {
			h.judgeSchedule(r)
		}
	}
}

func (h *history) judgeResult(r *service.Report) {
	c := r.Check(&h.job.Meta, api.EventJobFailed).At(h.state.LastEndedAt).See("job status %s", h.job.Name)
	switch {
	case h.failure != nil:
		c.Fail("job %s: %s", c.Key(), RunText(h.failure)).At(h.failure.EndedAt)
		h.adviseRun(c)
	case h.failed():
		c.Fail("job %s failed, and has not succeeded since", c.Key())
		h.adviseRun(c)
	case h.success != nil:
		c.OK("job %s: %s", c.Key(), RunText(h.success)).At(h.success.EndedAt)
	case h.state.Done == 0:
		c.Unknown("job %s has not completed a run yet", c.Key())
	case h.state.Failed > 0 && h.state.Cancelled > 0 && r.Alerting(c):
		c.Unknown("the last %d runs of job %s were skipped or canceled", api.JobRunsKept, c.Key())
	default:
		c.OK("job %s has not failed since its last success", c.Key())
	}
}

func (h *history) adviseRun(c *service.Condition) {
	c.Manually("Fix the cause[[ (%s)]], and make sure that the job is safe to repeat.",
		cmdline.New("job logs %s", h.job.Name).In(h.job.Tenant))
	c.Repair(cmdline.ExecuteJob(h.job.Name))
	if h.failure != nil && h.failure.Targets > 1 { // the others have done their work
		c.Do("job retry %s --run %d", h.job.Name, h.failure.Number)
	}
}

// judgeSchedule expects every slot to lead to a success, or to overlap with a run that does.
func (h *history) judgeSchedule(r *service.Report) {
	c := r.Check(&h.job.Meta, api.EventJobOverdue).See("job status %s", h.job.Name)
	schedule, err := h.job.Schedule()
	if err != nil {
		c.Fail("the slots of job %s cannot be computed: %v", c.Key(), err)
		c.Manually("Correct the job's schedule, or install its time zone on the nodes.")
		return
	}
	next := schedule.Next(h.state.LastSlot)
	expired := !h.job.At.IsZero() && next.IsZero() && len(h.active) == 0
	succeeded := h.success != nil && !h.success.EndedAt.Before(h.job.At)
	switch stuck := h.stuckRun(r, schedule); {
	case h.state.OverQuota:
		c.Fail(overdueText, c.Key(), overQuotaText(r.View, h.job, r.Now)).See("tenant usage %s", h.job.Tenant)
		c.Manually("Raise the tenant's quota of job runs, or run its jobs less often.")
	case !next.IsZero() && r.Now.Sub(next) > grace:
		c.Fail(overdueText, c.Key(), "no run was created for its slot "+service.TimeText(next))
		c.Manually("Make sure that the cluster has a leader. If it has one, restart the leader's agent.")
		if r.Status.Leader == "" && len(r.Status.Members) > 0 {
			c.Because(authz.KindCluster, r.Cluster().Name)
		}
	case stuck != nil:
		c.Fail(overdueText, c.Key(), RunText(Explained(r.View, stuck, r.Now)))
		c.Manually(unblockAdvice)
	case len(h.misses) > 0:
		h.judgeMisses(r, c, expired)
	case succeeded:
		c.OK("job %s is on schedule; it last succeeded at %s", c.Key(), service.TimeText(h.success.EndedAt)).At(h.success.EndedAt)
	case expired:
		c.Fail(overdueText, c.Key(), "it did not run at its only slot "+service.TimeText(h.job.At)).Repair(cmdline.ExecuteJob(h.job.Name))
	case len(h.active) > 0 && r.Alerting(c): // overlapping slots have pushed the cause out of the history
		c.Fail(overdueText, c.Key(), RunText(Explained(r.View, h.active[0], r.Now)))
		c.Manually(unblockAdvice)
	case h.limited && h.success == nil && r.Alerting(c): // so have limited runs
		c.Fail(overdueText, c.Key(), "it has no recent success on all its targets")
		c.Repair(cmdline.ExecuteJob(h.job.Name))
	case len(h.active) > 0 && h.active[0].State == api.RunRunning && h.state.Done > 0 && !h.failed():
		c.OK("job %s: run %d is within its time limit", c.Key(), h.active[0].Number)
	default:
		c.Unknown("job %s has no recent success, and is waiting for the result of its next run", c.Key())
	}
}

// judgeMisses judges a job that has lost a slot since its last success. An edit may be the repair, but ends no alert.
func (h *history) judgeMisses(r *service.Report, c *service.Condition, expired bool) {
	last := h.misses[0]
	edited := h.job.Modified > last.Modified && !expired
	replaced := len(h.misses) == 1 && len(h.active) > 0 && (last.State == api.RunCancelled || last.Missed > 0)
	if (edited || replaced) && !r.Alerting(c) {
		c.Unknown("job %s is waiting for the result of its next run; %s", c.Key(), RunText(last))
		return
	}
	c.Fail(overdueText, c.Key(), RunText(last)).At(last.EndedAt)
	c.Manually("Correct the job's command, targets, requirements or interval, so that its next run can finish.")
	c.Superseded = api.RunWentWrong(last.State) // by job_failed
}

// stuckRun finds a run that has outlasted all its attempts, or that has waited beyond both its timeout and the next slot.
func (h *history) stuckRun(r *service.Report, schedule api.JobSchedule) *api.JobRun {
	if len(h.active) == 0 {
		return nil
	}
	for _, run := range h.queue {
		if run.State != api.RunRunning {
			continue
		}
		if r.Now.Sub(run.StartedAt) > runLimit(run) {
			return run
		}
		return nil // the others are queued behind it
	}
	since := h.active[0].CreatedAt
	if h.success != nil && h.success.EndedAt.After(since) {
		since = h.success.EndedAt
	}
	if r.Now.Sub(since) > WaitLimit(r.View, h.job)+grace && r.Now.After(schedule.Next(since)) {
		return h.active[0]
	}
	return nil
}

// runLimit is how long a run takes if each target needs every attempt, up to its timeout.
func runLimit(run *api.JobRun) time.Duration {
	retry := cmp.Or(run.Work.Retry, &api.JobRetry{Attempts: 1})
	delay := cmp.Or(retry.Delay, api.JobRetryDelay)
	each := time.Duration(retry.Attempts) * (run.Work.Timeout + grace)
	for range retry.Attempts - 1 {
		each += delay
		delay = min(2*delay, api.JobRetryDelayMax)
	}
	rounds := (run.Targets + run.Work.Parallel() - 1) / run.Work.Parallel()
	return each * min(time.Duration(rounds), runLimitMax/each)
}
