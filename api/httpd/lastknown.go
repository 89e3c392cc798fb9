package httpd

import (
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// lastKnownPaths are the routes that may answer from an old state, besides the lists and objects of each kind. Such a state may
// lack the revocation of a key, so no route belongs here that returns a secret, a guest's data or the audit log.
var lastKnownPaths = []string{"/v1/app-status", "/v1/backup_newest", "/v1/backup_status", "/v1/notifications", "/v1/preferences",
	"/v1/standbys", "/v1/usage", "/v1/vms/{name}/snapshots", "/v1/why/{kind}/{name}"}

// takesLastKnown reports whether the request is answered from this node's state because there is no leader.
func (x *exchange) takesLastKnown() bool {
	if x.r.Method != http.MethodGet || x.r.Header.Get(api.HeaderLastKnown) != "true" || x.who.region != nil || x.s.cutOff() == nil {
		return false
	}
	if kind, ok := api.LookupKind(x.route.right.Kind); ok && strings.TrimSuffix(x.route.path, "/{name}") == "/v1/"+kind.Plural {
		return true
	}
	return slices.Contains(lastKnownPaths, x.route.path)
}

// lastKnown is barrier without a leader.
func (x *exchange) lastKnown() (*fsm.View, error) {
	view := x.s.cfg.Cluster.State().Read()
	if err := x.stillIn(view); err != nil {
		return nil, err
	}
	if err := x.deletedSince(view, api.KindAPIKey, x.who.auth.Key); err != nil {
		return nil, err
	}
	if err := x.deletedSince(view, api.KindSession, x.who.auth.Session); err != nil {
		return nil, err
	}
	x.outdated = true
	x.w.Header().Set(api.HeaderLastKnown, view.Time().UTC().Format(time.RFC3339))
	return view, nil
}

// deletedSince refuses a credential that the journal knows to be gone. A node that starts alone has only the state of its last
// snapshot, but the journal of everything that it had applied.
func (x *exchange) deletedSince(view *fsm.View, kind, name string) error {
	if name == "" || x.s.cfg.Journal == nil {
		return nil
	}
	records, err := x.s.cfg.Journal.History(x.ctx(), kind, name, 0, 1)
	if err != nil || len(records) == 0 || records[0].Index <= view.Index() {
		return err
	}
	if slices.ContainsFunc(records[0].Changes, func(c api.Change) bool { return c.Kind == kind && c.Key == name && c.After == nil }) {
		return badKey()
	}
	return nil
}
