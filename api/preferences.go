package api

import (
	"bytes"
	"encoding/json"
	"strings"
)

// KindPreferences is not among Kinds: nobody sees those of others.
const KindPreferences = "preferences"

// Bounds of what callers keep for themselves.
const (
	PreferencesBytesMax = 8 << 10 // of one document
	PreferencesMax      = 10_000  // callers who keep some
)

// Preferences is what somebody keeps in the cluster for themselves, so that
// every node has it: how lists look, saved views, light or dark. The cluster
// stores the document and reads nothing in it. Its name is the principal as
// the journal names it, as "user:ada".
type Preferences struct {
	Meta
	Document json.RawMessage `json:"document" private:"secret"` // a JSON object
	Revision uint64          `json:"revision,omitzero"`         // log index at which the document was written; 0: that of the row

	Read *NoticeMark `json:"read,omitzero"` // up to where its owner has read notices; nil: none
}

// Written is the revision of the document; 0: there is none yet.
func (p *Preferences) Written() uint64 {
	switch {
	case p == nil:
		return 0
	case p.Revision != 0:
		return p.Revision
	}
	return p.Modified
}

// Validate implements Object.
func (p *Preferences) Validate() error {
	var out problems
	checkPrincipal(&out, p.Name)
	switch doc := bytes.TrimSpace(p.Document); {
	case len(doc) > PreferencesBytesMax:
		out.add("document", "has %d bytes", len(doc)).Allow("at most %d", PreferencesBytesMax)
	case len(doc) == 0 || doc[0] != '{' || !json.Valid(doc):
		out.add("document", "is no JSON object").Allow("a JSON object, as {\"theme\":\"dark\"}")
	}
	return out.err()
}

// checkPrincipal accepts the name of a user or an API key as the journal has it.
func checkPrincipal(p *problems, name string) {
	kind, rest, _ := strings.Cut(name, ":")
	if kind != "user" && kind != "key" || CheckName("name", rest) != nil {
		p.add("name", "is %.100q", name).Allow("user:NAME or key:NAME")
	}
}
