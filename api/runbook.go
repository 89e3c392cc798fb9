package api

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// KindRunbook is the kind of Runbook.
const KindRunbook = "runbook"

var runbookKind = describe[Runbook](Kind{Name: KindRunbook, Plural: "runbooks", UserEdits: true, Access: AccessInfrastructure, Since: 3}).
	filtersBy("matchers").
	selects("match").
	owned()

// Limits and defaults of runbooks.
const (
	RunbookStepsMax        = 8
	StepAttributesMax      = 16 // in set or increase
	RunbookCooldownDefault = time.Hour
	VerifyWithinDefault    = 10 * time.Minute
	VerifyWithinMax        = 24 * time.Hour
	RunbookFailuresMax     = 2 // failed runs in a row, after which a runbook needs approval
)

// Values of Runbook.Approval and RunbookVerify.Otherwise.
const (
	ApprovalRequired = "required"
	ApprovalNone     = "none"
	OtherwiseKeep    = "keep"
	OtherwiseUndo    = "undo"
)

// Verbs of a step.
const (
	VerbStart    = "start"
	VerbRestart  = "restart"
	VerbSnapshot = "snapshot"
	VerbBackup   = "backup"
	VerbMigrate  = "migrate"
	VerbCordon   = "cordon"
	VerbDrain    = "drain"
	VerbRetry    = "retry"
	VerbRevert   = "revert"
)

// StepVerbs lists the verbs that a step can use on an object of a kind.
func StepVerbs(kind string) []string {
	switch kind {
	case KindVM:
		return []string{VerbStart, VerbRestart, VerbSnapshot, VerbBackup, VerbMigrate, VerbRevert}
	case KindNode:
		return []string{VerbCordon, VerbDrain}
	case KindJob:
		return []string{VerbRetry, VerbRevert}
	}
	if StepsEdit(kind) {
		return []string{VerbRevert}
	}
	return nil
}

// StepsEdit reports whether steps may edit objects of a kind. They never edit the kinds that are reserved for admins.
func StepsEdit(kind string) bool {
	k, _ := LookupKind(kind)
	return k.UserEdits && k.Access&OperatorsWrite != 0 && kind != KindRunbook && kind != KindMonitoringConfig
}

// Runbook answers an alert with steps on the alert's object. A runbook with the name of a built-in one replaces it.
type Runbook struct {
	Meta
	Description string `json:"description,omitzero"`
	Disabled    bool   `json:"disabled,omitzero"`

	Match map[string]string `json:"match,omitzero" refers:"@matchers"` // labels of alerts, e.g. { rule = "memory-high", app = "db" }
	// Further conditions that must all hold: key!=value, key=~regexp, key!~regexp, key in (a, b) or key not in (a, b).
	Matchers []string `json:"matchers,omitzero" refers:"@matchers"`

	Advice   string         `json:"advice,omitzero" private:"personal"` // instructions for people, shown with the diagnosis
	Approval string         `json:"approval,omitzero"`                  // required (default), or none to run with the owner's permissions
	Cooldown time.Duration  `json:"cooldown_ns,omitzero"`               // pause after a run, for each object; default 1h
	Steps    []RunbookStep  `json:"steps,omitzero" hcl:"step"`          // in order; without steps the runbook only gives advice
	Verify   *RunbookVerify `json:"verify,omitzero"`                    // how the result is checked
}

// RunbookStep has exactly one of set, increase, job and verb.
type RunbookStep struct {
	Name     string            `json:"name" hcl:"label"`
	Set      map[string]string `json:"set,omitzero"`      // new values by HCL attribute, e.g. cpus, memory or disk.root.size
	Increase map[string]string `json:"increase,omitzero"` // amounts to add by HCL attribute, e.g. { memory = "1GiB" }
	UpTo     map[string]string `json:"up_to,omitzero"`    // highest values that increase may reach
	// job to run on the object alone: NAME in the object's tenant, or TENANT/NAME
	Job string `json:"job,omitzero" refers:"job,free"`
	// start, restart, snapshot, backup, migrate, cordon, drain, retry or revert
	Verb string `json:"verb,omitzero"`
}

// RunbookVerify says how long the alert's condition may take to clear, and what happens if it does not.
type RunbookVerify struct {
	Within    time.Duration `json:"within_ns,omitzero"` // time after the last step; default 10m
	Otherwise string        `json:"otherwise,omitzero"` // keep (default) or undo the changes of a run that failed
}

// WithDefaults returns the effective settings. v may be nil.
func (v *RunbookVerify) WithDefaults() RunbookVerify {
	v = cmp.Or(v, &RunbookVerify{})
	return RunbookVerify{Within: cmp.Or(v.Within, VerifyWithinDefault), Otherwise: cmp.Or(v.Otherwise, OtherwiseKeep)}
}

// Answers reports whether the runbook is enabled and matches an alert.
func (r *Runbook) Answers(a *Alert) bool {
	return !r.Disabled && MatchAlert(a.Labels, r.Match, r.Matchers)
}

// Automatic reports whether the runbook is meant to act without approval.
func (r *Runbook) Automatic() bool {
	return r.Approval == ApprovalNone && !r.Disabled && len(r.Steps) > 0
}

// RequiredPermissions implements Actor. Each step needs its own permission when it runs.
func (r *Runbook) RequiredPermissions() []RequiredPermission {
	if !r.Automatic() {
		return nil
	}
	return []RequiredPermission{{Verb: "execute", Kind: KindProposal}}
}

// Validate implements Object.
func (r *Runbook) Validate() error {
	var p problems
	r.check(&p, false)
	checkDescription(&p, r.Description)
	checkText(&p, "advice", strings.ReplaceAll(r.Advice, "\n", " "), TextLengthMax)
	checkLabels(&p, "match", r.Match)
	checkMatchers(&p, r.Matchers)
	if len(r.Match)+len(r.Matchers) == 0 && !r.Disabled {
		_ = p.add("match", "is missing").Allow(`labels of alerts, e.g. { rule = "vm-down" }`)
	}
	checkOneOf(&p, "approval", r.Approval, "", ApprovalRequired, ApprovalNone)
	checkSpan(&p, "cooldown_ns", r.Cooldown, time.Second, AlertWaitMax)
	if r.Verify != nil {
		checkSpan(&p, "verify.within_ns", r.Verify.Within, time.Second, VerifyWithinMax)
		checkOneOf(&p, "verify.otherwise", r.Verify.Otherwise, "", OtherwiseKeep, OtherwiseUndo)
	}
	checkRunbookSteps(&p, r.Steps)
	for i, step := range r.Steps {
		if r.Approval == ApprovalNone && len(step.UpTo) < len(step.Increase) {
			_ = p.add(fmt.Sprintf("steps[%d].up_to", i), "is required for a runbook that needs no approval").
				Allow("a highest value for each attribute of increase")
		}
	}
	return p.err()
}

func checkRunbookSteps(p *problems, steps []RunbookStep) {
	if len(steps) > RunbookStepsMax {
		_ = p.add("steps", "has %d steps", len(steps)).Allow("at most %d", RunbookStepsMax)
		return
	}
	for i, step := range steps {
		field := fmt.Sprintf("steps[%d]", i)
		step.check(p, field)
		if slices.ContainsFunc(steps[:i], func(earlier RunbookStep) bool { return earlier.Name == step.Name }) {
			_ = p.add(field+".name", "%.64q is used twice", step.Name)
		}
	}
}

func (s *RunbookStep) check(p *problems, field string) {
	p.addErr(CheckName(field+".name", s.Name))
	if countTrue(len(s.Set) > 0, len(s.Increase) > 0, s.Job != "", s.Verb != "") != 1 {
		_ = p.add(field, "a step needs exactly one of set, increase, job and verb")
	}
	if count := len(s.Set) + len(s.Increase); count > StepAttributesMax {
		_ = p.add(field, "has %d attributes", count).Allow("at most %d", StepAttributesMax)
	}
	checkLabels(p, field+".set", s.Set)
	checkLabels(p, field+".increase", s.Increase)
	checkLabels(p, field+".up_to", s.UpTo)
	for _, name := range slices.Sorted(maps.Keys(s.UpTo)) {
		if _, increased := s.Increase[name]; !increased {
			_ = p.add(field+".up_to", "has %.64q, which increase does not have", name)
		}
	}
	checkOneOf(p, field+".verb", s.Verb, "", VerbStart, VerbRestart, VerbSnapshot, VerbBackup, VerbMigrate, VerbCordon, VerbDrain,
		VerbRetry, VerbRevert)
	if s.Job != "" {
		for _, part := range strings.SplitN(s.Job, "/", 2) {
			p.addErr(CheckName(field+".job", part))
		}
	}
}

// CheckSuggestedSteps checks the steps of a model or an API client. They cannot run jobs, and can set only the size of a VM.
func CheckSuggestedSteps(steps []RunbookStep) error {
	var p problems
	if len(steps) == 0 {
		_ = p.add("steps", "is missing").Allow("1 to %d steps", RunbookStepsMax)
	}
	checkRunbookSteps(&p, steps)
	for i, step := range steps {
		field := fmt.Sprintf("steps[%d]", i)
		if step.Job != "" {
			_ = p.add(field+".job", "only a runbook can run a job")
		}
		for _, name := range slices.Concat(slices.Sorted(maps.Keys(step.Set)), slices.Sorted(maps.Keys(step.Increase))) {
			if name != "cpus" && name != "memory" && DiskOfAttribute(name) == "" {
				_ = p.add(field, "only a runbook can change %.64q", name).Allow("cpus, memory and disk.NAME.size")
			}
		}
	}
	return p.err()
}

// DiskOfAttribute returns NAME for disk.NAME.size, and "" for any other attribute of a step.
func DiskOfAttribute(attribute string) string {
	parts := strings.Split(attribute, ".")
	if len(parts) != 3 || parts[0] != "disk" || parts[2] != "size" {
		return ""
	}
	return parts[1]
}

// RunbookState counts the failures of the runbook with the same name since it was last saved.
type RunbookState struct {
	Meta
	Failures int `json:"failures"` // in a row
}

// Validate implements Object. Only transitions write the kind.
func (*RunbookState) Validate() error { return nil }

// RunbookStatus is a built-in or stored runbook with its state.
type RunbookStatus struct {
	Runbook
	BuiltIn   bool   `json:"built_in,omitzero"`
	Suspended string `json:"suspended,omitzero"` // why it needs approval although approval is none
}
