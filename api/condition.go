package api

import "time"

// States of a Condition.
const (
	ConditionOK      = "ok"
	ConditionFailing = "failing"
	ConditionUnknown = "unknown"
)

// Condition says whether an object keeps one of its promises. It is derived when it is read, and never stored.
type Condition struct {
	Kind   string            `json:"kind"`
	Tenant string            `json:"tenant,omitzero"`
	Name   string            `json:"name"`
	Labels map[string]string `json:"labels,omitzero"` // distinguish conditions of one object and code, e.g. node or policy

	State    string `json:"state"`    // ok, failing or unknown; ok needs recent evidence
	Code     string `json:"code"`     // the problem that is checked for, e.g. node_down; also the event of its alert rule
	Severity string `json:"severity"` // of that problem: info, warning or critical
	Reason   string `json:"reason"`
	Hint     string `json:"hint,omitzero"` // the reason without commands and flags; absent: it has none
	Next     string `json:"next,omitzero"` // the command to run next; only the plan of a repair that can lose writes
	Advice   Advice `json:"advice,omitzero"`

	ObservedAt time.Time `json:"observed_at,omitzero"` // time of the evidence; absent: there is none
	CausedBy   string    `json:"caused_by,omitzero"`   // KIND/NAME of an object whose own condition explains this one
	Cause      *int      `json:"cause,omitzero"`       // in /v1/conditions: index of the earlier item that explains this one
	NotSetUp   bool      `json:"not_set_up,omitzero"`  // the state is unknown because a safeguard was never configured
}

// Advice says how to end a problem: first the manual step, then the command. A failing condition has at least one of them.
type Advice struct {
	Manual  string        `json:"manual,omitzero"`  // what a person has to do or decide, in full sentences
	Command string        `json:"command,omitzero"` // that repairs; words in capitals stand for values that only the user knows
	Action  *AdviceAction `json:"action,omitzero"`  // absent: the command needs values, or a confirmation of its own
	Parts   *AdviceParts  `json:"parts,omitzero"`   // the command, for programs

	Hint          string       `json:"hint,omitzero"`           // the manual step without commands and flags; absent: it has none
	ManualCommand *AdviceParts `json:"manual_command,omitzero"` // the command that the manual step names
}

// AdviceParts is an advised command before it is quoted for a shell.
type AdviceParts struct {
	Words  []string `json:"words"`           // the arguments of debvisor, without the tenant
	Tenant string   `json:"tenant,omitzero"` // absent: the default one
}

// AdviceAction is the API request that does the same as an advised command. It accepts plan=true.
type AdviceAction struct {
	Label  string `json:"label"` // for a button
	Method string `json:"method"`
	Path   string `json:"path"`
	Tenant string `json:"tenant,omitzero"` // for the query parameter of that name
	Body   string `json:"body,omitzero"`   // JSON
}

// Key is the key of the condition's object.
func (c *Condition) Key() string {
	if c.Tenant == "" {
		return c.Name
	}
	return Key(c.Tenant, c.Name)
}
