package api

// SubjectsMax bounds the subjects that an answer lists for one change.
const SubjectsMax = 20

// Actions of a Subject, besides those of a Change and the verbs of requests.
const (
	ActionRename     = "rename"
	ActionScreenshot = "screenshot"
)

// Subject is an object that a user or the cluster acted on. It is derived from a record when that is read, and is not stored.
type Subject struct {
	Kind string `json:"kind"`
	Key  string `json:"key,omitzero"`  // empty: a list, or several objects
	Name string `json:"name,omitzero"` // as users write it, without the tenant
	// create, update, delete or rename; the verb of a request that changed nothing; empty if the object itself did not change
	Action     string `json:"action,omitzero"`
	FormerName string `json:"former_name,omitzero"` // before a rename
	Task       string `json:"task,omitzero"`        // verb of the task that the record is about
}

// Action is the verb of the request, or ActionScreenshot. A screenshot is stored with the verb console, and that code as its reason.
func (a *Access) Action() string {
	if a.Code == "" && a.Reason == ActionScreenshot {
		return ActionScreenshot
	}
	return a.Verb
}
