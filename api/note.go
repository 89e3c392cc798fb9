package api

import "slices"

// Note is an effect of a change that the rows of its plan do not show.
type Note struct {
	Severity string   `json:"severity"`         // info or warning
	Code     string   `json:"code"`             // the topic, e.g. forward_exposure; later releases add codes
	Objects  []string `json:"objects,omitzero"` // "kind/key" of the objects that it is about, its subject first
	Text     string   `json:"text"`             // for people; the wording may change

	Command *AdviceParts `json:"command,omitzero"` // the command that the text advises, if it is known as data
	Hint    string       `json:"hint,omitzero"`    // the text without commands and flags, for a client with its own controls
}

// On returns the note with further objects of one kind.
func (n Note) On(kind string, keys ...string) Note {
	n.Objects = slices.Clip(n.Objects)
	for _, key := range keys {
		n.Objects = append(n.Objects, kind+"/"+key)
	}
	return n
}

// String returns the note as it appears in Plan.Notes.
func (n Note) String() string {
	if n.Severity == SeverityWarning {
		return PlanWarning + n.Text
	}
	return n.Text
}
