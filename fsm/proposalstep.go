package fsm

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The API refuses "#" in an Idempotency-Key, so no client can send a request ID with these prefixes.
const (
	stepPrefix = "step#"
	undoPrefix = "undo#"
)

// StepRequestID marks an entry as the next step of this revision of a proposal. Apply records the step in the same entry, and
// refuses it in any other revision. A step therefore takes effect at most once, whoever sends it and however late.
func StepRequestID(p *api.Proposal, nonce string) string {
	return stepPrefix + stepReference(p) + nonce
}

// UndoRequestID is StepRequestID for the entry that undoes a proposal.
func UndoRequestID(p *api.Proposal, nonce string) string {
	return undoPrefix + stepReference(p) + nonce
}

func stepReference(p *api.Proposal) string { return p.Name + "#" + Fingerprint(p) + "#" }

// ProposalOfRequest names the proposal whose step or undo has a request ID; empty for any other request.
func ProposalOfRequest(requestID string) string {
	if !strings.HasPrefix(requestID, stepPrefix) && !strings.HasPrefix(requestID, undoPrefix) {
		return ""
	}
	return strings.Split(requestID, "#")[1]
}

// recordStep runs after every accepted entry of a user.
func recordStep(tx *Tx) *api.Error {
	name := ProposalOfRequest(tx.RequestID)
	if name == "" || tx.ClusterVersion() < Proposals.base.since {
		return nil
	}
	row := Proposals.Get(tx, name)
	if row == nil || !strings.Contains(tx.RequestID, "#"+stepReference(row)) {
		return api.Errorf(api.CodeConflict, "has changed").On(api.KindProposal, name).Do("try again")
	}
	p := cloneProposal(row)
	object := ProposalObject(tx, &p)
	if object == nil {
		return api.Errorf(api.CodeNotFound, "was deleted").On(p.Kind, p.Object)
	}
	if err := checkStepChanges(tx, &p, object); err != nil {
		return err
	}
	if strings.HasPrefix(tx.RequestID, undoPrefix) {
		return recordUndo(tx, p, object)
	}
	return recordStepStart(tx, p)
}

// checkStepChanges refuses an entry that removes data, or that reaches another VM because names were swapped.
func checkStepChanges(tx *Tx, p *api.Proposal, object api.Object) *api.Error {
	key := keyOf(object.Head())
	for _, c := range tx.changes {
		if c.before != nil && c.after == nil && (c.kind == api.KindVolume || c.kind == api.KindSnapshot) {
			return api.Errorf(api.CodeConflict, "would be deleted, which no step may do").On(c.kind, c.key)
		}
		_, task := sides[api.Task](c)
		if p.Kind == api.KindVM && (c.kind == p.Kind && c.key != key || c.before == nil && task != nil && task.Object != key) {
			return api.Errorf(api.CodeConflict, "was renamed").On(p.Kind, p.Object)
		}
	}
	return nil
}

func recordStepStart(tx *Tx, p api.Proposal) *api.Error {
	at := p.CurrentStep()
	if p.State != api.ProposalRunning || p.Steps[at].State != api.RunPending {
		return api.Errorf(api.CodeConflict, "has no approved step to start").On(api.KindProposal, p.Name)
	}
	step := &p.Steps[at]
	switch {
	case tx.By != p.RunAs.Principal || PrincipalID(tx, tx.By) != p.RunAs.PrincipalID:
		return api.Errorf(api.CodeForbidden, "may only run as %s", p.RunAs.Principal).On(api.KindProposal, p.Name)
	case Jobs.base.revision(tx, step.Job) != step.JobRevision:
		return api.Errorf(api.CodeConflict, "has changed since the step was planned").On(api.KindJob, step.Job)
	}
	step.State = api.RunRunning
	step.Index = tx.Index
	step.StartedAt = tx.Time
	for _, c := range tx.changes {
		if c.before == nil && c.kind == api.KindTask && step.Task == "" {
			step.Task = c.key
		}
		if c.before == nil && c.kind == api.KindJobRun {
			step.Run = c.key
		}
	}
	Proposals.put(tx, p)
	return nil
}

// UndoObstacle returns why a proposal cannot be undone now.
func UndoObstacle(r Reader, p *api.Proposal) *api.Error {
	active := ActiveProposal(r, p.ObjectID)
	switch {
	case p.State == api.ProposalUndone:
		return api.Errorf(api.CodeConflict, "is already undone").On(api.KindProposal, p.Name)
	case p.State == api.ProposalRunning || active != nil && active.Name != p.Name && active.State != api.ProposalPending:
		return api.Errorf(api.CodeConflict, "is %s", active.State).On(api.KindProposal, active.Name).
			Do("wait for it, or run: debvisor proposal reject %s", active.Name)
	case !p.Undoable():
		return api.Errorf(api.CodeConflict, "has made no change that can be undone").On(api.KindProposal, p.Name)
	case ProposalObject(r, p) == nil:
		return api.Errorf(api.CodeNotFound, "was deleted").On(p.Kind, p.Object)
	}
	return nil
}

// recordUndo marks the changes whose fields have their first values again, and names the others.
func recordUndo(tx *Tx, p api.Proposal, object api.Object) *api.Error {
	if err := UndoObstacle(tx, &p); err != nil {
		return err
	}
	now, _ := json.Marshal(object) // it is a row
	restored := map[string]bool{}
	var kept []string
	for i := range p.Steps {
		step := &p.Steps[i]
		if step.Index == 0 {
			continue
		}
		step.Changes = slices.Clone(step.Changes)
		for j, c := range step.Changes {
			field := strings.Join(c.Path, ".")
			if _, seen := restored[field]; !seen {
				restored[field] = bytes.Equal(c.ValueIn(now), c.Before)
				kept = append(kept, valueIf(!restored[field], strings.TrimSuffix(strings.TrimSuffix(field, "_bytes"), "_ns"))...)
			}
			step.Changes[j].Undone = restored[field]
		}
	}
	reasons := valueIf(p.State == api.ProposalUndoing || p.State == api.ProposalFailed, p.Reason)
	reasons = append(reasons, valueIf(len(kept) > 0, "not restored (permanent, or edited since): "+strings.Join(kept, ", "))...)
	reasons = append(reasons, valueIf(bootedWithUndoneChange(&p),
		"the VM was not restarted again; a value that cannot change while it runs is pending")...)
	if p.State != api.ProposalUndoing {
		p.EndedBy = tx.By
	}
	endProposal(tx, &p, api.ProposalUndone, strings.Join(reasons, "; "))
	Proposals.put(tx, p)
	return nil
}

// bootedWithUndoneChange reports whether a step booted the VM after a change that has now been undone.
func bootedWithUndoneChange(p *api.Proposal) bool {
	changed := false
	for _, step := range p.Steps {
		if changed && step.Index != 0 && step.State != api.RunSkipped && (step.Verb == api.VerbRestart || step.Verb == api.VerbStart) {
			return true
		}
		changed = changed || slices.ContainsFunc(step.Changes, func(c api.StepChange) bool { return c.Undone })
	}
	return false
}

// ProposalProgress is the body of proposal.advance: the result of what a proposal was doing.
type ProposalProgress struct {
	Name     string `json:"name"`
	Revision uint64 `json:"revision"`
	Result   string `json:"result"` // done, failed or lost; for a step also skipped
	Reason   string `json:"reason,omitzero"`
}

// AdvanceProposal ends the current step, the verification or a failed undo, or lets a pending proposal expire.
var AdvanceProposal = transition("proposal.advance", Proposals, func(tx *Tx, in ProposalProgress) (*api.Proposal, *api.Error) {
	row := Proposals.Get(tx, in.Name)
	if row == nil || row.Modified != in.Revision || !row.Active() {
		return nil, api.Errorf(api.CodeConflict, "has changed").On(api.KindProposal, in.Name)
	}
	if !slices.Contains([]string{api.RunDone, api.RunFailed, api.RunLost, api.RunSkipped}, in.Result) {
		return nil, api.Invalid("result", "is %.64q", in.Result)
	}
	p := cloneProposal(row)
	switch {
	case p.State == api.ProposalPending:
		endProposal(tx, &p, api.ProposalExpired, in.Reason)
	case p.State == api.ProposalRunning:
		endProposalStep(tx, &p, in)
	case p.State == api.ProposalUndoing:
		endProposal(tx, &p, api.ProposalFailed, p.Reason+"; the changes were not undone: "+in.Reason)
	case in.Result == api.RunDone:
		countOutcome(tx, &p, false)
		endProposal(tx, &p, api.ProposalVerified, in.Reason)
	default:
		failProposal(tx, &p, in.Reason, true)
	}
	return Proposals.put(tx, p), nil
}).from(3)

// abandonStep ends the running step of a proposal that is stopped.
func abandonStep(tx *Tx, step *api.ProposalStep) {
	switch {
	case step.Run == "" && step.Task == "" && step.Verb != api.VerbStart: // an edit is complete once it is recorded
		step.State = api.RunDone
	case cancelQueuedWork(tx, step):
		step.State = api.RunSkipped
		step.Reason = "it was canceled before it started"
	default:
		step.State = api.RunLost
		step.Reason = "it had already started, and was left to finish"
	}
}

// cancelQueuedWork cancels the run or task of a step unless it has started, so that it cannot start when nobody expects it.
func cancelQueuedWork(tx *Tx, step *api.ProposalStep) bool {
	if run := JobRuns.Get(tx, step.Run); run != nil && run.Created == step.Index && run.State == api.RunPending {
		cancelRun(tx, run, "its proposal has ended")
		return true
	}
	task, err := taskIn(tx, step.Task, api.TaskPending)
	if err != nil || !task.StartedAt.IsZero() {
		return false
	}
	task.Cancel = true
	endTask(tx, task, api.TaskCancelled)
	Tasks.put(tx, *task)
	return true
}

func endProposalStep(tx *Tx, p *api.Proposal, in ProposalProgress) {
	step := &p.Steps[p.CurrentStep()]
	if in.Result == api.RunLost && cancelQueuedWork(tx, step) {
		in.Result = api.RunFailed
		in.Reason = "it did not start in time, and was canceled"
	}
	step.State = in.Result
	step.Reason = api.CleanText(in.Reason, api.TextLengthMax)
	step.EndedAt = tx.Time
	switch {
	case in.Result == api.RunLost: // it may still be running, so nothing is undone beneath it
		failProposal(tx, p, "the outcome of step "+step.Name+" is unknown: "+in.Reason, false)
	case in.Result == api.RunFailed:
		failProposal(tx, p, "step "+step.Name+" failed: "+in.Reason, true)
	case p.CurrentStep() >= 0:
	case p.Alert == "":
		p.StepsDoneAt = tx.Time
		endProposal(tx, p, api.ProposalDone, "no alert was firing, so there was nothing to verify")
	default:
		p.StepsDoneAt = tx.Time
		p.State = api.ProposalVerifying
	}
}

func failProposal(tx *Tx, p *api.Proposal, reason string, mayUndo bool) {
	countOutcome(tx, p, true)
	state := api.ProposalFailed
	if mayUndo && p.Verify.Otherwise == api.OtherwiseUndo && p.Undoable() {
		state = api.ProposalUndoing
	}
	endProposal(tx, p, state, reason)
}
