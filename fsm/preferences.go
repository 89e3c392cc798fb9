package fsm

import (
	"encoding/json"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// PreferencesSet is the body of preferences.set: a document, or up to where
// notices were read.
type PreferencesSet struct {
	Of       string          `json:"of"` // principal: see UserPrincipal and KeyPrincipal
	Document json.RawMessage `json:"document,omitzero"`
	Revision uint64          `json:"revision,omitzero"` // that is replaced; 0: any, or none
	New      bool            `json:"new,omitzero"`      // nothing is kept yet

	Read *api.NoticeMark `json:"read,omitzero"` // instead of a document
}

// SetPreferences stores what a user, or a key that belongs to nobody, keeps for
// itself.
var SetPreferences = transition("preferences.set", Preferences, func(tx *Tx, in PreferencesSet) (*api.Preferences, *api.Error) {
	p := api.Preferences{Meta: api.Meta{Name: in.Of}, Document: in.Document}
	have := Preferences.Get(tx, in.Of)
	if in.Read != nil {
		if in.Read.Index == 0 || in.Read.Index > tx.Index {
			return nil, api.Invalid("index", "is %d", in.Read.Index).Allow("1 to %d", tx.Index)
		}
		if p = readUpTo(p, have, *in.Read); have != nil && p.Read == have.Read {
			return have, nil
		}
	} else if have != nil {
		p.Read = have.Read
	}
	if err := p.Validate(); err != nil {
		return nil, api.AsError(err)
	}
	if err := wantPrincipal(tx, in.Of); err != nil {
		return nil, err
	}
	if (in.New || in.Revision != 0) && in.Revision != have.Written() {
		return nil, Preferences.base.conflict(in.Of, have.Written(), in.Revision)
	}
	if have == nil && Preferences.Len(tx) >= api.PreferencesMax {
		return nil, api.Errorf(api.CodeLimit, "%d callers keep preferences", api.PreferencesMax).Do("keep them where you are, or have users deleted who are gone")
	}
	return Preferences.put(tx, p), nil
}).forUsers()

// readUpTo moves the mark, which never goes back: of two windows the one that has
// read further counts. The document keeps its revision.
func readUpTo(fresh api.Preferences, have *api.Preferences, mark api.NoticeMark) api.Preferences {
	mark.Time = mark.Time.UTC()
	if have == nil {
		fresh.Document, fresh.Read = json.RawMessage(`{}`), &mark
		return fresh
	}
	p := *have
	if p.Read == nil || p.Read.Index < mark.Index {
		p.Read, p.Revision = &mark, have.Written()
	}
	return p
}

// wantPrincipal refuses a name behind which there is neither a user nor a key.
func wantPrincipal(r Reader, principal string) *api.Error {
	kind, name, _ := strings.Cut(principal, ":")
	if kind == "user" && Users.Get(r, name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindUser, name)
	}
	if kind == "key" && APIKeys.Get(r, name) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, name)
	}
	return nil
}

// dropOwn deletes what a principal kept for itself, for the next one of that name.
func dropOwn(tx *Tx, principal string) { Preferences.delete(tx, principal) }
