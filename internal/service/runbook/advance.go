package runbook

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/migration/lib/converge"
)

// startWithin is how long a step or an undo may wait to start. After a longer outage, or a restore of the cluster, nobody expects it.
const startWithin = 10 * time.Minute

// Config connects an Engine to the leader.
type Config struct {
	State   *fsm.FSM
	API     service.Delegator
	Metrics series.Querier
	Now     func() time.Time
	Propose func(context.Context, fsm.Entry) (fsm.Outcome, error)
}

// Engine does the work of one leader. Answer, Advance and Verify each make one pass, and may run beside each other. Each reports
// whether it should run again even if no alert or proposal changes.
type Engine struct {
	Config
	started   time.Time
	postponed map[string]time.Time // by alert; only Answer uses it
	checks    map[string]*check    // by proposal; only Verify uses it
}

// NewEngine returns an Engine for a node that has just become the leader.
func NewEngine(c Config) *Engine {
	return &Engine{Config: c, started: c.Now(), postponed: map[string]time.Time{}}
}

// progress is the end of what a proposal was doing. The zero value means that it continues.
type progress struct{ result, reason string }

func (e *Engine) record(ctx context.Context, p *api.Proposal, step progress) error {
	if step.result == "" {
		return nil
	}
	_, err := e.Propose(ctx, fsm.AdvanceProposal.Entry(fsm.ProposalProgress{Name: p.Name, Revision: p.Modified, Result: step.result,
		Reason: api.CleanText(step.reason, api.TextLengthMax)}))
	if api.CodeOf(err) == api.CodeConflict { // the next pass sees what came first
		return nil
	}
	return err
}

// Advance lets stale proposals expire, starts and ends steps, and undoes failed runs.
func (e *Engine) Advance(ctx context.Context) (again bool, err error) {
	for p := range fsm.Proposals.Ordered(e.State.Read(), "active") {
		again = true
		view := e.State.Read()
		var step progress
		switch p.State {
		case api.ProposalPending:
			if reason := fsm.ProposalStale(view, p, e.Now()); reason != "" {
				step = progress{api.RunFailed, reason}
			}
		case api.ProposalRunning:
			step = e.advanceStep(ctx, view, p)
		case api.ProposalUndoing:
			step = e.undo(ctx, view, p)
		}
		err = errors.Join(err, e.record(ctx, p, step))
	}
	return again, err
}

func (e *Engine) advanceStep(ctx context.Context, view *fsm.View, p *api.Proposal) progress {
	at := p.CurrentStep()
	step := &p.Steps[at]
	o := fsm.ProposalObject(view, p)
	book := fsm.Runbooks.Get(view, p.Runbook)
	switch {
	case o == nil:
		return progress{api.RunFailed, p.Kind + " " + p.Object + " was deleted"}
	case step.State == api.RunRunning:
		return e.await(view, p, step)
	case e.Now().Sub(p.ModifiedAt) > startWithin:
		return progress{api.RunLost, "no start was recorded within " + api.TimeSpan(startWithin)}
	case p.Automatic && (book == nil || book.Modified != p.RunbookRevision):
		return progress{api.RunFailed, "the runbook was changed or deleted"}
	case p.Automatic && relabeledAway(view, book, p, o):
		return progress{api.RunFailed, "the " + p.Kind + "'s labels were changed, and the runbook no longer selects it"}
	case step.Verb == api.VerbRestart && paused(view, p.ObjectID):
		return progress{api.RunFailed, "somebody has paused the VM in the meantime"}
	case fsm.RetryObstacle(view, p, step) != "":
		return progress{api.RunFailed, fsm.RetryObstacle(view, p, step)}
	case isEdit(step) && len(step.Changes) == 0:
		return progress{api.RunSkipped, "the values were already set"}
	}
	o, err := applyChanges(p.Kind, o, step.Changes)
	if err != nil {
		return progress{api.RunFailed, err.Error()}
	}
	if step.Verb == api.VerbStart && !o.(*api.VM).On() {
		return progress{api.RunFailed, "somebody has stopped the VM in the meantime"}
	}
	call := stepCall(p, at, o)
	if args, migrates := call.Body.(api.MigrateArgs); migrates {
		call.Body = converge.ForMaintenance(fsm.Settings(view), o.(*api.VM), args)
	}
	call.RequestID = fsm.StepRequestID(p, rand.Text())
	return e.send(ctx, view, p, call)
}

// relabeledAway reports whether somebody other than the proposal has taken its object out of the runbook's selection.
func relabeledAway(view *fsm.View, book *api.Runbook, p *api.Proposal, o api.Object) bool {
	setsLabels := func(step api.ProposalStep) bool {
		return step.Index != 0 && slices.ContainsFunc(step.Changes, func(c api.StepChange) bool { return c.Path[0] == "labels" })
	}
	if maps.Equal(p.Labels, o.Head().Labels) || slices.ContainsFunc(p.Steps, setsLabels) {
		return false
	}
	return !subject{p.Kind, o, fsm.Alerts.Get(view, p.Alert)}.selectedBy(view, book)
}

func (e *Engine) undo(ctx context.Context, view *fsm.View, p *api.Proposal) progress {
	if e.Now().Sub(p.ModifiedAt) > startWithin {
		return progress{api.RunFailed, "the undo did not start within " + api.TimeSpan(startWithin)}
	}
	call, _, err := undoCall(view, p)
	if err != nil {
		return progress{api.RunFailed, err.Error()}
	}
	return e.send(ctx, view, p, call)
}

// send reports only a refusal, because Apply records a call that succeeds. Any other error is tried again in the next pass.
func (e *Engine) send(ctx context.Context, view *fsm.View, p *api.Proposal, call service.Call) progress {
	c := e.API.ActAs(ctx, view, *p.RunAs)
	if c == nil {
		return progress{api.RunFailed, p.RunAs.Principal + " was deleted or disabled, or has expired"}
	}
	if err := c.Require(api.RequiredPermission{Verb: string(authz.Execute), Kind: api.KindProposal, Name: p.Name}); err != nil {
		return progress{api.RunFailed, p.RunAs.Principal + " no longer has the permission to run this proposal"}
	}
	call.AcceptDataLoss = true // consent was given when the runbook was saved
	err := c.Send(call, nil)
	if !refused(err) || e.editedSince(view, p) {
		return progress{}
	}
	return progress{api.RunFailed, err.Error()}
}

func (e *Engine) editedSince(view *fsm.View, p *api.Proposal) bool {
	now := fsm.ProposalObject(e.State.Read(), p)
	return now == nil || fsm.Fingerprint(now) != fsm.Fingerprint(fsm.ProposalObject(view, p))
}

// refused reports whether an error is an answer, and not an outage.
func refused(err error) bool {
	answers := []api.Code{api.CodeInvalid, api.CodeNotFound, api.CodeConflict, api.CodeLimit, api.CodeForbidden, api.CodeGone}
	return err != nil && slices.Contains(answers, api.CodeOf(err))
}

// await looks at the work that a step has started.
func (e *Engine) await(view *fsm.View, p *api.Proposal, step *api.ProposalStep) progress {
	timeout := cmp.Or(verbs[step.Verb].timeout, api.StepTimeout)
	late := progress{api.RunLost, "it has not ended within " + api.TimeSpan(timeout)}
	result := progress{result: api.RunDone}
	switch {
	case step.Run != "":
		result = runResult(view, step)
	case step.Task != "":
		result = taskResult(view, step)
	case step.Verb == api.VerbStart && !running(view, p.ObjectID):
		result = progress{}
		late = progress{api.RunFailed, "the VM is not running after " + api.TimeSpan(timeout)}
	}
	if result.result == "" && e.Now().Sub(step.StartedAt) > timeout {
		return late
	}
	return result
}

func running(view *fsm.View, vmID string) bool {
	instance := fsm.Instances.Get(view, vmID)
	return instance != nil && instance.State == api.InstanceRunning
}

func paused(view *fsm.View, vmID string) bool {
	instance := fsm.Instances.Get(view, vmID)
	return instance != nil && instance.Pause != nil
}

// runResult does not repeat the reason of the run, which the proposal's readers may not be allowed to see.
func runResult(view *fsm.View, step *api.ProposalStep) progress {
	run := fsm.JobRuns.Get(view, step.Run)
	switch {
	case run == nil || run.Created != step.Index:
		return progress{api.RunLost, "its job run was deleted"}
	case run.State == api.RunDone:
		return progress{result: api.RunDone}
	case !api.RunEnded(run.State):
		return progress{}
	}
	reason := fmt.Sprintf("the job's run did not succeed (%s); see: debvisor job status %s --run %d%s", run.State, run.Job, run.Number,
		service.TenantFlag(run.Tenant))
	if run.State == api.RunLost {
		return progress{api.RunLost, reason}
	}
	return progress{api.RunFailed, reason}
}

func taskResult(view *fsm.View, step *api.ProposalStep) progress {
	task := fsm.Tasks.Get(view, step.Task)
	switch {
	case task == nil:
		return progress{api.RunLost, "its task was deleted"}
	case task.State == api.TaskDone:
		return progress{result: api.RunDone}
	case !task.Ended():
		return progress{}
	case task.Error == nil || step.Verb == api.VerbDrain || len(task.Error.Objects) > 0: // only the task hides the objects in its error
		return progress{api.RunFailed, "its task did not succeed (" + task.State + "); see: debvisor task show " + task.Name}
	}
	return progress{api.RunFailed, task.Error.Reworded().Error()}
}
