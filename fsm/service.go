package fsm

import (
	"encoding/json"
	"iter"
	"maps"

	"github.com/debvisor/debvisor/api"
)

// service is everything that one feature adds to the state machine.
type service struct {
	tables      []anyTable
	transitions []erasable
	rules       map[string]any       // rule[T], by kind
	tasks       map[string]taskHooks // by verb
}

// taskHooks are the rules of one task verb. Each may be nil, and may write other rows.
type taskHooks struct {
	submit   func(tx *Tx, t *api.Task) *api.Error     // before the task is stored
	progress func(tx *Tx, t *api.Task) *api.Error     // before progress is recorded
	attempt  func(tx *Tx, t *api.Task, in TaskReport) // when a node or the leader reports the end of an attempt
	ended    func(tx *Tx, t *api.Task)                // when the task ends, for whatever reason
}

// everything is the kernel and its services as one.
func everything() service {
	all := service{tables: tables(), transitions: transitions(), rules: rules(), tasks: map[string]taskHooks{}}
	for verb, check := range taskRules() {
		all.tasks[verb] = taskHooks{submit: check}
	}
	for _, s := range services() {
		all.tables = append(all.tables, s.tables...)
		all.transitions = append(all.transitions, s.transitions...)
		maps.Copy(all.rules, s.rules)
		maps.Copy(all.tasks, s.tasks)
	}
	return all
}

// AnyTable is a Table for code that treats all kinds alike.
type AnyTable interface {
	Kind() string
	Since() uint32
	Object(r Reader, key string) api.Object
	JSON(r Reader, key string) json.RawMessage
	After(r Reader, key string) iter.Seq2[string, json.RawMessage]
	References(o api.Object) []Reference
	ReferenceFields() []Reference
	Watch(v *View) <-chan struct{}
	WatchKey(v *View, key string) <-chan struct{}
	PutObject(o api.Object) (Entry, error)
	Delete(tenant, name string, modified uint64) Entry
}

// Tables lists every table, in the order of the snapshot.
func Tables() []AnyTable {
	var out []AnyTable
	for _, t := range everything().tables {
		out = append(out, t)
	}
	return out
}

// Table is the table of a kind; nil: there is none.
func (f *FSM) Table(kind string) AnyTable {
	if t, ok := f.registry.byKind[kind]; ok {
		return t
	}
	return nil
}

// Since is the cluster version that brings the table.
func (t Table[T, P]) Since() uint32 { return t.base.since }

// Object is Get without the type.
func (t Table[T, P]) Object(r Reader, key string) api.Object { return t.base.find(r, key) }

// PutObject is Put without the type. It panics on an object of another kind.
func (t Table[T, P]) PutObject(o api.Object) (Entry, error) { return t.base.putEntry(o.(P)) }
