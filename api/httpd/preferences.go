package httpd

import (
	"encoding/json"
	"errors"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
)

type ownReadInput struct {
	ReadOptions
}

type ownPutInput struct {
	WriteOptions
	IfMatch string `header:"If-Match" maxLength:"32" doc:"ETag of the revision to replace; default: any"`

	IfNoneMatch string `header:"If-None-Match" maxLength:"32" doc:"* to store the preferences only if none exist"`
}

// preferences is the document as the description of the API has it.
type preferences map[string]any

func (s *Server) registerPreferences() error {
	right := func(v authz.Verb) authz.Right {
		return authz.Right{Verb: v, Kind: api.KindUser, Scope: authz.ScopeSelf}
	}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/preferences", right: right(authz.Read), answer: preferences{},
			summary: "Show your preferences",
			about:   "Returns a JSON object, which is empty if nothing is stored. With index, the request blocks until it changes."}, (*exchange).
			preferences),
		handle(s, route{method: http.MethodPut, path: "/v1/preferences", right: right(authz.Update), change: true, body: preferences{}, bytes: api.PreferencesBytesMax, answer: preferences{},
			summary: "Replace your preferences", about: "Accepts any JSON object, e.g. table layouts. It is available on every node and " +
				"visible only to you. A user's API keys share the user's preferences."},
			(*exchange).setPreferences))
}

// self is whom something belongs to that the caller keeps: the user, or a key
// that belongs to nobody.
func (x *exchange) self() string {
	if x.who.owner != nil {
		return fsm.UserPrincipal(x.who.owner.name)
	}
	return x.who.by
}

func (x *exchange) preferences(in *ownReadInput) error {
	self := x.self()
	view, err := x.read(in.ReadOptions, subject{
		watch: func(v *fsm.View) <-chan struct{} { return fsm.Preferences.WatchKey(v, self) },
		moved: func(v *fsm.View, index uint64) (bool, bool) {
			return fsm.Preferences.Get(v, self).Written() > index, true
		}, // it goes with its owner only
	})
	if err != nil {
		return err
	}
	x.index(view.Index())
	return x.sendPreferences(fsm.Preferences.Get(view, self))
}

func (x *exchange) sendPreferences(p *api.Preferences) error {
	if p == nil {
		return x.send(http.StatusOK, []byte(`{}`))
	}
	x.w.Header().Set("ETag", etag(p.Written()))
	return x.answer(http.StatusOK, p.Document)
}

func (x *exchange) setPreferences(in *ownPutInput) error {
	set := fsm.PreferencesSet{Of: x.self()}
	if in.IfNoneMatch != "" {
		if in.IfNoneMatch != "*" || in.IfMatch != "" {
			return api.Invalid("If-None-Match", "is invalid for this request").Allow("* without If-Match, to store the first preferences")
		}
		set.New = true
	}
	if in.IfMatch != "" {
		revision, any, err := ParseRevision("If-Match", in.IfMatch)
		if err != nil {
			return err
		}
		if !any {
			set.Revision = revision
		}
	}
	raw, err := x.body()
	if err != nil {
		return err
	}
	set.Document = json.RawMessage(orEmpty(raw))
	entry := fsm.SetPreferences.Entry(set)
	if in.Plan {
		return x.planNoted([]api.Note{plannote.Info("account", "your preferences would be replaced")}, entry)
	}
	return x.change(false, entry, func(fsm.Outcome) error {
		return x.sendPreferences(fsm.Preferences.Get(x.s.cfg.Cluster.State().Read(), set.Of))
	})
}
