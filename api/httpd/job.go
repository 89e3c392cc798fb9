package httpd

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	jobs "github.com/debvisor/debvisor/internal/service/job"
)

// JobInput are the parameters that name a job.
type JobInput struct {
	Name   string `path:"name" maxLength:"63" doc:"name of the job"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the job"`
}

type jobChangeInput struct {
	WriteOptions
	JobInput
}

type jobNextInput struct {
	JobInput
	From  string `query:"from" maxLength:"40" doc:"list the slots after this time, in RFC 3339; default: now"`
	Count int    `query:"count" minimum:"0" maximum:"1000" doc:"number of slots; default: 5"`
}

type jobHistoryInput struct {
	JobInput
	Limit int `query:"limit" minimum:"0" maximum:"1000" doc:"number of runs; default: 20"`
}

type jobRunInput struct {
	JobInput
	Number int `query:"number" minimum:"0" doc:"number of the run; default: the newest that was not skipped"`
}

type jobLogInput struct {
	JobInput
	Number int    `query:"number" minimum:"0" doc:"number of the run; default: the newest that was not skipped"`
	Target string `query:"target" maxLength:"63" doc:"node or VM; default: the first"`
	Offset int64  `query:"offset" minimum:"0" doc:"offset from the previous response"`
	Node   string `query:"node" maxLength:"63" doc:"node from the previous response; the log starts again if a retry ran elsewhere"`
}

func (s *Server) registerJobs() error {
	get := func(name string, verb authz.Verb, answer any, summary string) route {
		return route{method: http.MethodGet, path: "/v1/jobs/{name}/" + name, answer: answer, summary: summary,
			right: authz.Right{Verb: verb, Kind: api.KindJob, Scope: authz.ScopeTenant}}
	}
	post := func(name string, verb authz.Verb, body, answer any, summary string) route {
		r := get(name, verb, answer, summary)
		r.method, r.change, r.body, r.bytes = http.MethodPost, true, body, VerbBytesMax
		return r
	}
	return errors.Join(
		handle(s, get("status", authz.Read, api.JobStatus{}, "Show a job with its recent runs and statistics"), (*exchange).jobStatus),
		handle(s, get("next", authz.Read, []time.Time{}, "List the next slots of a job, in UTC"), (*exchange).jobNext),
		handle(s, get("runs", authz.History, []api.JobRun{}, "List the runs of a job, newest first"), (*exchange).jobHistory),
		handle(s, get("run", authz.Read, api.JobRunDetail{}, "Show a run with its targets"), (*exchange).jobRun),
		handle(s, get("log", authz.Logs, api.JobLog{}, "Read the output of a run on one target"), (*exchange).jobLog),
		handle(s, post("execute", authz.Execute, api.JobExecuteArgs{}, api.JobRun{}, "Run a job now"),
			func(x *exchange, in *jobChangeInput) error {
				var body api.JobExecuteArgs
				if err := x.decodeOptional(&body); err != nil {
					return err
				}
				return x.requestRun(in, fsm.ExecuteJob, fsm.JobRequest{Force: body.Force, Target: body.Target})
			}),
		handle(s, post("retry", authz.Execute, api.JobRunArgs{}, api.JobRun{}, "Retry a run on the targets that did not succeed"),
			func(x *exchange, in *jobChangeInput) error {
				var body api.JobRunArgs
				if err := x.decodeOptional(&body); err != nil {
					return err
				}
				return x.requestRun(in, fsm.RetryJob, fsm.JobRequest{Number: body.Number})
			}),
		handle(s, post("cancel", authz.Stop, api.JobRunArgs{}, api.Applied{}, "Cancel the active runs of a job, or one of them"),
			(*exchange).cancelJob))
}

func (x *exchange) freshJob(name string) (*fsm.View, *api.Job, error) {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return nil, nil, err
	}
	job := fsm.Jobs.Get(view, api.Key(x.tenant, name))
	if job == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindJob, api.Key(x.tenant, name)).
			Do("[[see: %s]]", cmdline.New("job list"))
	}
	return view, job, nil
}

// requestRun also needs the permissions that the job acts with, so that nobody borrows those of its owner.
func (x *exchange) requestRun(in *jobChangeInput, command fsm.Command[fsm.JobRequest], request fsm.JobRequest) error {
	view, job, err := x.freshJob(in.Name)
	if err != nil {
		return err
	}
	if err := jobs.MayRun(caller{x}, view, job); err != nil {
		return err
	}
	if err := jobs.CheckOnlyTarget(caller{x}, view, job, request.Target); err != nil {
		return err
	}
	request.Job, request.Revision = api.Key(x.tenant, in.Name), job.Modified
	return x.change(in.Plan, command.Entry(request), func(out fsm.Outcome) error {
		return x.stored(http.StatusOK, x.s.resources[api.KindJobRun], out.Key, out)
	})
}

func (x *exchange) cancelJob(in *jobChangeInput) error {
	var body api.JobRunArgs
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	entry := fsm.CancelJob.Entry(fsm.JobRequest{Job: api.Key(x.tenant, in.Name), Number: body.Number})
	return x.change(in.Plan, entry, func(out fsm.Outcome) error { return x.answer(http.StatusOK, api.Applied{Index: out.Index, Changed: 1}) })
}

func (x *exchange) jobStatus(in *JobInput) error {
	view, job, err := x.freshJob(in.Name)
	if err != nil {
		return err
	}
	status := jobs.Status(view, job, x.now())
	for _, c := range x.s.services.ConditionsOf(&service.Evidence{View: view, Now: x.now()}, api.KindJob, api.Key(job.Tenant, job.Name)) {
		status.Conditions = append(status.Conditions, c.Condition)
	}
	status.Summary += service.WarningText(caller{x}, view, api.KindJob, job)
	return x.answer(http.StatusOK, status)
}

func (x *exchange) jobNext(in *jobNextInput) error {
	_, job, err := x.freshJob(in.Name)
	if err != nil {
		return err
	}
	from := x.now()
	if in.From != "" {
		if from, err = time.Parse(time.RFC3339, in.From); err != nil || from.Year() < 1970 || from.Year() > 2200 {
			return api.Invalid("from", "invalid value %q", bounded(in.From)).Allow("a time from 1970 to 2200 in RFC 3339, e.g. 2027-03-28T00:00:00Z")
		}
	}
	schedule, err := job.Schedule()
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, schedule.Upcoming(from, cmp.Or(in.Count, api.JobNextSlotsDefault)))
}

// jobHistory reads the runs that have left the state from the journal.
func (x *exchange) jobHistory(in *jobHistoryInput) error {
	view, job, err := x.freshJob(in.Name)
	if err != nil {
		return err
	}
	runs, newest := []*api.JobRun{}, fsm.JobStates.Get(view, api.Key(x.tenant, job.Name)).Runs
	for n := newest; n > max(0, newest-cmp.Or(in.Limit, api.JobRunsKept)); n-- {
		run, err := x.runOf(view, job, n)
		if err != nil {
			return err
		}
		if run != nil {
			runs = append(runs, jobs.Explained(view, run, x.now()))
		}
	}
	return x.answer(http.StatusOK, runs)
}

// runOf finds a run in the state or in the journal; nil: neither has it.
func (x *exchange) runOf(view *fsm.View, job *api.Job, number int) (*api.JobRun, error) {
	key := api.Key(job.Tenant, api.JobRunName(job.Name, number))
	if run := fsm.JobRuns.Get(view, key); run != nil {
		return run, nil
	}
	records, err := x.s.cfg.Journal.History(x.ctx(), api.KindJobRun, key, 0, 2) // its deletion, and its end
	for i := range records {
		if c := changeOf(&records[i], api.KindJobRun, key); c != nil && len(c.Before) > 0 {
			if run, _ := service.Sides[api.JobRun](c); run.JobID == job.ID && api.RunEnded(run.State) {
				return &run, nil
			}
		}
	}
	return nil, err
}

func (x *exchange) freshRun(name string, number int) (*fsm.View, *api.JobRun, error) {
	view, job, err := x.freshJob(name)
	if err != nil {
		return nil, nil, err
	}
	if runs := fsm.RunsOf(view, job); number == 0 && len(runs) > 0 {
		return view, runs[max(0, slices.IndexFunc(runs, func(r *api.JobRun) bool { return r.State != api.RunSkipped }))], nil
	}
	run, err := x.runOf(view, job, number)
	if err == nil && run == nil {
		err = api.Errorf(api.CodeNotFound, "has no such run").On(api.KindJob, api.Key(x.tenant, name)).
			Do("[[see: %s]]", cmdline.New("job history %s", name))
	}
	return view, run, err
}

func (x *exchange) jobRun(in *jobRunInput) error {
	view, run, err := x.freshRun(in.Name, in.Number)
	if err != nil {
		return err
	}
	detail := api.JobRunDetail{Run: jobs.Explained(view, run, x.now()), Targets: []*api.JobTarget{}}
	for _, t := range jobs.VisibleTargets(caller{x}, view, run) {
		shown := *t
		shown.Tail = nil
		detail.Targets = append(detail.Targets, &shown)
	}
	return x.answer(http.StatusOK, detail)
}

func (x *exchange) jobLog(in *jobLogInput) error {
	view, run, err := x.freshRun(in.Name, in.Number)
	if err != nil {
		return err
	}
	if need := api.HostCommandPermission(); run.OnHosts {
		if err := x.allowed(authz.Verb(need.Verb), need.Kind, "", ""); err != nil {
			return err
		}
	}
	targets := jobs.VisibleTargets(caller{x}, view, run)
	at := slices.IndexFunc(targets, func(t *api.JobTarget) bool { return in.Target == "" || in.Target == t.Target })
	if at < 0 {
		return api.Errorf(api.CodeNotFound, "has no output for this target; output is kept for the last %d runs", api.JobRunsKept).
			On(api.KindJobRun, api.Key(run.Tenant, run.Name))
	}
	t, offset := targets[at], in.Offset
	if in.Node != "" && in.Node != t.LogNode {
		offset = 0
	}
	log := api.JobLog{Offset: offset}
	if t.LogNode != "" && x.s.cfg.JobLog != nil {
		log, err = x.s.cfg.JobLog(x.ctx(), t, offset)
	}
	if err != nil {
		log = api.JobLog{Offset: offset, Note: "the log on node " + t.LogNode + " is unavailable: " + api.AsError(err).Message}
	}
	if len(log.Data) == 0 && offset < t.LogBytes { // the replicated tail stands in
		log.Data, log.Offset = t.Tail[max(0, int64(len(t.Tail))-(t.LogBytes-offset)):], t.LogBytes
		log.Note = cmp.Or(log.Note, "the log was deleted") + "; showing the end of the output"
	}
	log.Node, log.Data = t.LogNode, append([]byte{}, log.Data...)
	return x.answer(http.StatusOK, log)
}

// jobRunEnded notifies the tenant of failed runs and missed slots.
func jobRunEnded(view *fsm.View, before, after *api.JobRun) []*told {
	if after == nil {
		return nil
	}
	key := api.Key(after.Tenant, after.Job)
	notice := api.Notice{Kind: api.KindJob, Object: key, Text: "job " + key + ": " + jobs.RunText(jobs.Shared(view, after)),
		Next: "see: debvisor why job/" + after.Job}
	switch {
	case api.RunWentWrong(after.State) && (before == nil || !api.RunEnded(before.State)):
		notice.Event, notice.Level = api.NoticeJobFailed, api.NoticeError
	case before == nil && after.Missed > 0,
		before != nil && after.State == api.RunSkipped && strings.HasPrefix(after.Reason, fsm.RequirementTimedOut):
		notice.Event, notice.Level = api.NoticeJobMissed, api.NoticeWarning
	default:
		return nil
	}
	return []*told{{tenant: after.Tenant, Notice: notice}}
}
