package httpd

import (
	"encoding/json"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Everybody who signed in sees and ends the sessions of their own, whatever the
// rules say: one that was begun elsewhere may be a thief's. A key sees those that
// its role lets it see: it is no person, and may be a thief's itself.

// ownSessions is the decision about them; ok is false where the rules decide.
func (x *exchange) ownSessions(q *authz.Request) (d authz.Decision, ok bool) {
	if q.Kind != api.KindSession || x.who.auth.Key != "" {
		return d, false
	}
	switch q.Verb {
	case authz.List:
		ok = q.Name == ""
	case authz.Read, authz.Plan, authz.Delete:
		s := fsm.Sessions.Get(x.s.cfg.Cluster.State().Read(), q.Name)
		ok = s != nil && s.User == x.who.name
	}
	return authz.Decision{Allowed: ok, Reason: "users may always manage their own sessions"}, ok
}

// endedOwn reports whether a change is that one of the caller's sessions ended:
// nothing but the change tells whose it was.
func (x *exchange) endedOwn(c *api.Change) bool {
	var s api.Session
	return c.Kind == api.KindSession && x.who.auth.Key == "" && len(c.After) == 0 && json.Unmarshal(c.Before, &s) == nil && s.User == x.who.name
}
