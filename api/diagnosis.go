package api

// Types of facts in a diagnosis.
const (
	FactFailure  = "failure"  // a failing condition, task or run
	FactChange   = "change"   // an edit or a request
	FactMetric   = "metric"   // an anomaly, a trend or a busy neighbor
	FactAffected = "affected" // other objects with the same problem
	FactState    = "state"
)

// Diagnosis has the facts about the problem of an object.
type Diagnosis struct {
	Kind    string          `json:"kind"` // of the object; for an alert, of the object that it is about
	Key     string          `json:"key"`
	Alert   string          `json:"alert,omitzero"` // that was asked about, or else the object's worst firing alert
	Index   uint64          `json:"index"`
	Stale   bool            `json:"stale,omitzero"` // the node had no contact with a leader, and used its own state
	Summary string          `json:"summary"`
	Facts   []DiagnosisFact `json:"facts"`            // most relevant first
	Missing []string        `json:"missing,omitzero"` // sources that did not answer in time

	Runbook  string `json:"runbook,omitzero"`  // that answers the alert
	Advice   string `json:"advice,omitzero"`   // of that runbook
	Proposal string `json:"proposal,omitzero"` // that is active for the object

	ModelAvailable bool         `json:"model_available,omitzero"` // a language model is configured
	Model          *ModelAnswer `json:"model,omitzero"`           // if the model was asked
}

// DiagnosisFact is one numbered sentence of a diagnosis.
type DiagnosisFact struct {
	Number int `json:"number"` // from 1
	Fact
	Type    string       `json:"type"`                      // failure, change, metric, affected or state
	Next    string       `json:"next,omitzero"`             // command to run
	Manual  string       `json:"manual,omitzero" since:"4"` // what a person has to do before that
	Sources []FactSource `json:"sources,omitzero"`          // objects that the text describes, the main one first

	// Redacted is Text for use outside the cluster: without user names, cloud-init data and the output of commands.
	Redacted string `json:"-"`
}

// FactSource is an object that a fact describes. The fact is shown only to those who have the permission on it.
type FactSource struct {
	Verb string `json:"verb,omitzero"` // default: read
	Kind string `json:"kind"`
	Key  string `json:"key,omitzero"`
	ID   string `json:"id,omitzero"`
}

// ModelRequest is the body of a request to ask the language model about an object.
type ModelRequest struct {
	ShowPrompt bool `json:"show_prompt,omitzero"` // return the request instead of sending it
}

// ModelAnswer is what a language model said about a diagnosis.
type ModelAnswer struct {
	Model    string        `json:"model"`
	URL      string        `json:"url,omitzero"`      // with show_prompt: where the request would go
	Prompt   string        `json:"prompt,omitzero"`   // with show_prompt: the body of the request
	Summary  string        `json:"summary,omitzero"`  // generated text, which may be wrong
	Cites    []int         `json:"cites,omitzero"`    // numbers of the supporting facts
	Steps    []RunbookStep `json:"steps,omitzero"`    // that it suggests
	Proposal string        `json:"proposal,omitzero"` // that has those steps, and waits for approval
	Error    string        `json:"error,omitzero"`    // why there is no usable answer, or no proposal
}
