package api

import (
	"encoding/json"
	"slices"
	"time"
)

// KindProposal is the kind of Proposal.
const KindProposal = "proposal"

var proposalKind = describe[Proposal](Kind{Name: KindProposal, Plural: "proposals", Access: AccessInfrastructure, Since: 3})

// Limits of proposals.
const (
	ProposalLifetime     = 24 * time.Hour // for which it can be approved
	ProposalsPendingMax  = 100            // of each origin: built-in runbooks, other runbooks, and requests
	ProposalsKept        = 500            // that have ended; those within their cooldown are kept in addition
	ProposalsMax         = 5000
	ProposalBytesMax     = 32 << 10
	EvidenceBytesMax     = 8 << 10 // of the facts of one proposal
	AutomaticRunsMax     = 3       // at once
	AutomaticRunsPerHour = 20      // of one runbook; further proposals need approval
	StepTimeout          = 24 * time.Hour
)

// Sources of a proposal.
const (
	ProposedByRunbook = "runbook"
	ProposedByModel   = "model"
	ProposedByClient  = "client" // through the API, e.g. by an MCP client
)

// States of a proposal. The first four are active.
const (
	ProposalPending   = "pending" // it waits for approval
	ProposalRunning   = "running"
	ProposalVerifying = "verifying"
	ProposalUndoing   = "undoing"
	ProposalVerified  = "verified" // the alert's condition cleared
	ProposalDone      = "done"     // the steps ran, and there was no alert to verify
	ProposalFailed    = "failed"
	ProposalUndone    = "undone"
	ProposalRejected  = "rejected"
	ProposalExpired   = "expired"
)

// Proposal is a planned remedy for one object, with its approval and its outcome. It has the labels of its object.
type Proposal struct {
	Meta
	Source          string `json:"source"`                    // runbook, model or client
	Runbook         string `json:"runbook,omitzero"`          // name
	RunbookRevision uint64 `json:"runbook_revision,omitzero"` // omitted: a built-in runbook
	Model           string `json:"model,omitzero"`            // name of the language model
	By              string `json:"by,omitzero"`               // who requested it; omitted: an alert started the runbook

	Alert        string `json:"alert,omitzero"`
	RuleRevision uint64 `json:"rule_revision,omitzero"` // of the alert's rule; omitted: a built-in rule
	Kind         string `json:"kind"`                   // of the object
	Object       string `json:"object"`                 // its key when the steps were planned
	ObjectID     string `json:"object_id"`
	Definition   string `json:"definition"` // fingerprint of the object's definition at that time

	Steps  []ProposalStep `json:"steps,omitzero"` // omitted if they could not be planned
	Verify RunbookVerify  `json:"verify"`
	State  string         `json:"state"`
	Reason string         `json:"reason,omitzero"` // explains the state

	Automatic   bool      `json:"automatic,omitzero"`                 // it started without approval
	RunAs       *RunAs    `json:"run_as,omitzero" private:"personal"` // the approver, or the runbook's owner
	Comment     string    `json:"comment,omitzero"`                   // of the approval or rejection
	StartedAt   time.Time `json:"started_at,omitzero"`
	StepsDoneAt time.Time `json:"steps_done_at,omitzero"`
	EndedAt     time.Time `json:"ended_at,omitzero"`
	EndedBy     string    `json:"ended_by,omitzero" private:"personal"` // who rejected or undid it
}

// RunAs is the user or API key whose current permissions the steps of a proposal use.
type RunAs struct {
	Principal   string `json:"principal"` // e.g. user:ada
	PrincipalID string `json:"principal_id"`
	Address     string `json:"address,omitzero"` // from which the approval came; the API never returns it
	MFA         bool   `json:"mfa,omitzero"`     // the approver had signed in with MFA
}

// ProposalStep is a step with absolute values, and its progress.
type ProposalStep struct {
	Name        string       `json:"name"`
	Summary     string       `json:"summary"`       // e.g. change memory from 1 GiB to 2 GiB
	Verb        string       `json:"verb,omitzero"` // omitted for set, increase and job
	Job         string       `json:"job,omitzero"`  // key
	JobRevision uint64       `json:"job_revision,omitzero"`
	Store       string       `json:"store,omitzero"`    // of a backup
	Policy      string       `json:"policy,omitzero"`   // for which that backup counts
	RetryOf     int          `json:"retry_of,omitzero"` // number of the job run that it retries
	Changes     []StepChange `json:"changes,omitzero"`
	Warnings    []string     `json:"warnings,omitzero"` // e.g. that the step cannot be previewed or undone

	State     string    `json:"state"` // pending, running, done, failed, skipped, or lost if the outcome is unknown
	Reason    string    `json:"reason,omitzero"`
	Index     uint64    `json:"index,omitzero"` // of its record in the audit log
	Task      string    `json:"task,omitzero"`  // that it started
	Run       string    `json:"run,omitzero"`   // key of the job run that it started
	StartedAt time.Time `json:"started_at,omitzero"`
	EndedAt   time.Time `json:"ended_at,omitzero"`
}

// StepChange is the change of one field of the object.
type StepChange struct {
	Path      []string        `json:"path"` // JSON fields, and the names of list items, e.g. disks, root, size_bytes
	Before    json.RawMessage `json:"before,omitzero"`
	After     json.RawMessage `json:"after,omitzero"`
	Permanent bool            `json:"permanent,omitzero"` // undo leaves it
	Undone    bool            `json:"undone,omitzero"`
}

// ValueIn returns the field's value in an encoded object; nil if it is absent.
func (c *StepChange) ValueIn(object json.RawMessage) json.RawMessage {
	for _, name := range c.Path {
		object = memberOf(object, name)
	}
	return object
}

func memberOf(value json.RawMessage, name string) json.RawMessage {
	var fields map[string]json.RawMessage
	if json.Unmarshal(value, &fields) == nil {
		return fields[name]
	}
	var items []json.RawMessage
	_ = json.Unmarshal(value, &items) // any other value has no members
	for _, item := range items {
		var head struct{ Name string }
		if json.Unmarshal(item, &head) == nil && head.Name == name {
			return item
		}
	}
	return nil
}

// Active reports whether the proposal waits for approval or is under way.
func (p *Proposal) Active() bool {
	return slices.Contains([]string{ProposalPending, ProposalRunning, ProposalVerifying, ProposalUndoing}, p.State)
}

// BuiltIn reports whether an alert started a built-in runbook.
func (p *Proposal) BuiltIn() bool {
	return p.Source == ProposedByRunbook && p.RunbookRevision == 0 && p.By == ""
}

// CurrentStep is the position of the first step that has not ended; -1 if all have.
func (p *Proposal) CurrentStep() int {
	return slices.IndexFunc(p.Steps, func(s ProposalStep) bool { return !RunEnded(s.State) })
}

// Undoable reports whether a step has made a change that undo can restore.
func (p *Proposal) Undoable() bool {
	return p.State != ProposalUndone && slices.ContainsFunc(p.Steps, func(s ProposalStep) bool {
		return s.Index != 0 && slices.ContainsFunc(s.Changes, func(c StepChange) bool { return !c.Permanent })
	})
}

// Validate implements Object.
func (p *Proposal) Validate() error {
	var found problems
	p.check(&found, false)
	checkOneOf(&found, "source", p.Source, ProposedByRunbook, ProposedByModel, ProposedByClient)
	checkText(&found, "comment", p.Comment, TextLengthMax)
	if len(p.Steps) > RunbookStepsMax {
		_ = found.add("steps", "has %d steps", len(p.Steps)).Allow("at most %d", RunbookStepsMax)
	}
	return found.err()
}

// ProposalEvidence belongs to the proposal with the same name. It is stored apart, because each fact has its own readers.
type ProposalEvidence struct {
	Meta
	Facts   []DiagnosisFact `json:"facts,omitzero"`
	Summary string          `json:"summary,omitzero"` // by the model or the client
	Cites   []int           `json:"cites,omitzero"`
}

// Validate implements Object. Only transitions write the kind.
func (*ProposalEvidence) Validate() error { return nil }

// ProposalDetail is a proposal with the evidence and the plans that the caller may read.
type ProposalDetail struct {
	Proposal
	Facts       []DiagnosisFact `json:"facts"`                 // when it was created, most relevant first
	HiddenFacts int             `json:"hidden_facts,omitzero"` // that the caller may not read; the summary is then omitted too
	Summary     string          `json:"summary,omitzero"`      // generated by the model or the client, and possibly wrong
	Cites       []int           `json:"cites,omitzero"`        // numbers of the facts that the summary relies on
	Advice      string          `json:"advice,omitzero"`       // of the runbook
	Plans       []StepPlan      `json:"plans,omitzero"`        // of a pending proposal: what each step would do now
	Obstacle    string          `json:"obstacle,omitzero"`     // why the caller cannot approve a pending proposal
	CanUndo     bool            `json:"can_undo,omitzero"`
}

// StepPlan is the plan of one step, or the reason why there is none.
type StepPlan struct {
	Step  string `json:"step"`
	Plan  *Plan  `json:"plan,omitzero"`
	Error string `json:"error,omitzero"`
}

// ProposalTarget names the object of a proposal. The kind alert stands for the object of that alert.
type ProposalTarget struct {
	Kind   string `json:"kind,omitzero"` // for a runbook, default: the only firing alert that it matches
	Tenant string `json:"tenant,omitzero"`
	Name   string `json:"name,omitzero"`
}

// ProposalRequest is the body of a request to propose steps.
type ProposalRequest struct {
	ProposalTarget
	Summary string        `json:"summary,omitzero"` // why the steps should help
	Steps   []RunbookStep `json:"steps"`            // without jobs; set and increase take cpus, memory and disk.NAME.size
}

// ProposalDecision is the body of a request to approve or reject a proposal.
type ProposalDecision struct {
	Revision uint64 `json:"revision,omitzero"` // the field modified of the proposal that was reviewed; required for an approval
	Comment  string `json:"comment,omitzero"`
}
