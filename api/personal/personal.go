// Package personal holds the types that answer a data subject's request for access or erasure. None of them is stored.
package personal

import (
	"encoding/json"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

// PersonalData is everything that a cluster stores about one person. Pages after the first have only records.
type PersonalData struct {
	User     string           `json:"user"`
	Time     time.Time        `json:"time"`
	Account  bool             `json:"account"` // a user of this name exists
	Objects  []PersonalObject `json:"objects"`
	Records  []PersonalRecord `json:"audit_records"`     // newest first
	Excluded []string         `json:"excluded,omitzero"` // data that the export does not cover
	Next     string           `json:"next,omitzero"`     // cursor of the next page; empty: this is the last
}

// PersonalObject is one of the person's own objects, with its content, or another object, with the fields that name the person.
type PersonalObject struct {
	Kind   string          `json:"kind"`
	Key    string          `json:"key"`
	Action string          `json:"action,omitzero"` // in an audit record: create, update or delete
	Fields []string        `json:"fields,omitzero"`
	Before json.RawMessage `json:"before,omitzero"` // in an audit record: the content before the change
	Data   json.RawMessage `json:"data,omitzero"`
}

// PersonalRecord is the part of an audit record that concerns the person.
type PersonalRecord struct {
	Index     uint64           `json:"index"`
	Time      time.Time        `json:"time"`
	Operation string           `json:"operation"`
	Outcome   string           `json:"outcome"`
	By        string           `json:"by,omitzero"`    // the person or one of their keys; other callers are omitted
	From      string           `json:"from,omitzero"`  // client address of the person's request, or of a failed sign-in as the person
	Roles     []string         `json:"roles,omitzero"` // of the person at that time
	Count     int              `json:"count,omitzero"` // of identical requests that changed nothing
	Objects   []PersonalObject `json:"objects,omitzero"`
}

// Erasure is the result of forgetting a person.
type Erasure struct {
	User     string         `json:"user"`
	Erased   []string       `json:"erased"` // KIND/KEY of the objects that were deleted, or no longer name the person
	Retained []RetainedData `json:"retained"`
	Warnings []string       `json:"warnings,omitzero"`
}

// RetainedData is personal data that outlives an erasure.
type RetainedData struct {
	Location string    `json:"location"` // a kind of object, or e.g. "Raft log and snapshots"
	Data     string    `json:"data"`
	Until    string    `json:"until"`
	Expires  time.Time `json:"expires,omitzero"` // the earliest time at which all of it can be gone; zero: not known
}

// Notes describes the retained data and the warnings in sentences.
func (e *Erasure) Notes() []string { return plannote.Lines(e.NoteDetails()) }

// NoteDetails is Notes as data.
func (e *Erasure) NoteDetails() (notes []api.Note) {
	for _, r := range e.Retained {
		notes = append(notes, plannote.Info("erasure", "retained in %s: %s. Kept until %s.", r.Location, r.Data, r.Until))
	}
	for _, w := range e.Warnings {
		notes = append(notes, plannote.Warning("erasure", "%s", w))
	}
	return notes
}
