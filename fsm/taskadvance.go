package fsm

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
)

// TaskAdvance is the body of task.advance.
type TaskAdvance struct {
	Name string    `json:"name"`
	Node string    `json:"node,omitzero"` // that reports; empty: the leader
	At   time.Time `json:"at,omitzero"`   // of the progress; zero: now
	Step string    `json:"step,omitzero"` // empty: unchanged
}

// AdvanceTask records that a task, or work that it waits for, has made progress. The task gets the time of its verb again,
// unless it was submitted with less.
var AdvanceTask = transition("task.advance", Tasks, func(tx *Tx, in TaskAdvance) (*api.Task, *api.Error) {
	t, err := taskIn(tx, in.Name, api.TaskPending, api.TaskRunning)
	if err != nil {
		return nil, err
	}
	if in.Node != "" && t.Node != "" && t.Node != in.Node {
		return nil, api.Errorf(api.CodeConflict, "runs on node %s", t.Node).On(api.KindTask, in.Name)
	}
	if in.At.IsZero() || in.At.After(tx.Time) {
		in.At = tx.Time
	}
	t.Deadline = DeadlineAfter(t, in.At)
	t.Step = cmp.Or(api.CleanText(in.Step, api.TextLengthMax), t.Step)
	return Tasks.put(tx, *t), nil
}).forAgents().from(Version5)

// DeadlineAfter returns the deadline that AdvanceTask gives a task for progress at the given time.
func DeadlineAfter(t *api.Task, progress time.Time) time.Time {
	advanced := TaskAdvancedAt(t)
	if advanced.Before(t.CreatedAt) || !progress.After(advanced) {
		return t.Deadline
	}
	return t.Deadline.Add(progress.Sub(advanced))
}

// TaskAdvancedAt returns the time from which a task's deadline counts: usually its last recorded progress, or else its creation.
func TaskAdvancedAt(t *api.Task) time.Time {
	verb, _ := api.LookupTaskVerb(t.Verb)
	return t.Deadline.Add(-cmp.Or(verb.Deadline, api.TaskDefaultDeadline))
}
