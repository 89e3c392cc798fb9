package service

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Limits of an explanation.
const (
	RecordsMax = 50 // of each object, and related objects of each kind
	NamesMax   = 6  // in one sentence
)

// Why explains the objects of one kind. Every field may be nil.
type Why struct {
	// Summary says in one sentence how an existing object is now.
	Summary func(s *Story, key string) string
	// Related adds facts about other objects. The object itself may have been deleted.
	Related func(s *Story, key string) error
	// Change adds one change of the object, instead of the list of its changed fields.
	Change func(s *Story, r *api.Record, c *api.Change)
	// Elsewhere replaces Summary for an object that another region has; it returns "" for any other.
	Elsewhere func(s *Story, key string) string
}

// Story is the answer to one request for an explanation.
type Story struct {
	Facts
	Caller Caller
	View   *fsm.View
}

// Facts collects the sentences of a Story.
type Facts interface {
	// Add adds a sentence with the time, index and author of a record.
	Add(r *api.Record, format string, args ...any)
	// AddChange adds the standard sentence about a change.
	AddChange(r *api.Record, c *api.Change)
	// EachChange visits the last RecordsMax changes of an object.
	EachChange(kind, key string, visit func(*Story, *api.Record, *api.Change)) error
}

// Sides decodes both sides of a change. An absent side is zero.
func Sides[T any](c *api.Change) (before, after T) {
	_ = json.Unmarshal(c.Before, &before)
	_ = json.Unmarshal(c.After, &after)
	return before, after
}

// Requester is the principal that asked for a change. A node records a rollback or a shutdown, but on behalf of the user of
// its task.
func Requester(r *api.Record) string {
	editsVM := func(c api.Change) bool { return c.Kind == api.KindVM }
	if r.Op != fsm.RestoreSnapshot.Op() && (r.Op != fsm.FinishTask.Op() || !slices.ContainsFunc(r.Changes, editsVM)) {
		return r.By
	}
	for _, c := range r.Changes {
		_, task := Sides[api.Task](&c)
		if c.Kind == api.KindTask && (task.Verb == api.TaskSnapshotRevert || task.Verb == api.TaskShutdown) {
			return task.By
		}
	}
	return r.By
}

// ByText names who did it in a sentence.
func ByText(r *api.Record) string {
	by := Requester(r)
	kind, name, found := strings.Cut(by, ":")
	switch {
	case by == "" || by == "control":
		return "by the cluster"
	case kind == api.KindToken:
		return "with a join token"
	case fsm.ProposalOfRequest(r.RequestID) != "":
		return "by " + name + " through " + proposalText(r)
	case found:
		return "by " + name
	}
	return "by " + by
}

// AuthorText is ByText for one change of a record, with the job that made it.
func AuthorText(r *api.Record, c *api.Change) string {
	if job := jobText(r, c); job != "" {
		return "by " + job
	}
	return ByText(r)
}

// ThroughText names the job, or the proposal and its runbook, that made a change; empty: none did.
func ThroughText(r *api.Record, c *api.Change) string {
	if fsm.ProposalOfRequest(r.RequestID) != "" {
		return proposalText(r)
	}
	return jobText(r, c)
}

func proposalText(r *api.Record) string {
	name := fsm.ProposalOfRequest(r.RequestID)
	for _, c := range r.Changes {
		if c.Kind != api.KindProposal || c.Key != name {
			continue
		}
		if _, p := Sides[api.Proposal](&c); p.Runbook != "" {
			return "proposal " + name + " of runbook " + p.Runbook
		}
	}
	return "proposal " + name
}

// jobText finds the action that started or ended with a change of its VM or task. One record can start the actions of several jobs.
func jobText(r *api.Record, c *api.Change) string {
	_, changed := Sides[api.Meta](c)
	for _, other := range r.Changes {
		if other.Kind != fsm.JobTargets.Kind() {
			continue
		}
		was, is := Sides[api.JobTarget](&other)
		concerned := c.Kind == api.KindTask && is.Task == c.Key || c.Kind == api.KindVM && is.VMID == changed.ID && is.Task == ""
		if concerned && was.State != api.RunRunning && is.State == api.RunRunning {
			return runText(is.Run)
		}
	}
	if run, ok := strings.CutPrefix(Requester(r), fsm.ByJobRun); ok {
		return runText(run)
	}
	return ""
}

func runText(key string) string {
	job, number, _ := strings.Cut(key, ".")
	return "job " + job + " (run " + number + ")"
}

// ReasonText is a reason as the end of a sentence; empty if there is none.
func ReasonText(reason string) string {
	if reason == "" {
		return ""
	}
	return ": " + reason
}

// OnNode names a node in a sentence; empty if there is none.
func OnNode(node string) string {
	if node == "" {
		return ""
	}
	return " on " + node
}

// FirstOf lists NamesMax names, and counts the others.
func FirstOf(names []string) string {
	if len(names) > NamesMax {
		return fmt.Sprintf("%s and %d more", strings.Join(names[:NamesMax], ", "), len(names)-NamesMax)
	}
	return strings.Join(names, ", ")
}
