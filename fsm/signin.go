package fsm

import (
	"time"

	"github.com/debvisor/debvisor/api"
)

// mark is a row that has only its name and its times.
type mark struct{ api.Meta }

// Validate implements api.Object.
func (*mark) Validate() error { return nil }

// signInsBegan names the row with the time since which sign-ins are recorded. No user can have this name.
const signInsBegan = "_activation"

// signIns has the time of each OIDC user's last sign-in as its ModifiedAt.
var signIns = table[mark]("sign_in", since[mark](Version7))

func signInService() service { return service{tables: []anyTable{signIns}} }

// IsSignIn reports whether rows of a kind only record sign-ins.
func IsSignIn(kind string) bool { return kind == signIns.Kind() }

func recordSignIn(tx *Tx, name string) {
	if tx.ClusterVersion() >= Version7 {
		signIns.put(tx, mark{api.Meta{Name: name}})
	}
}

// SignInDue is the time from which the API keys and client certificates of a user are suspended; zero: never. An OIDC provider does
// not report that it has removed a user, so only a sign-in shows that the user still has access. user may be nil.
func SignInDue(r Reader, user *api.User) time.Time {
	if user == nil || user.Provider == "" || user.LDAPProvider() != "" {
		return time.Time{}
	}
	last := signIns.Get(r, user.Name)
	if last == nil {
		last = signIns.Get(r, signInsBegan)
	}
	if last == nil {
		return time.Time{}
	}
	return last.ModifiedAt.Add(api.SignInInterval)
}

// SignInOverdue reports whether the keys and certificates of a user are suspended. user may be nil.
func SignInOverdue(r Reader, user *api.User, now time.Time) bool {
	due := SignInDue(r, user)
	return !due.IsZero() && !now.Before(due)
}

// WatchSignIns closes when a result of SignInDue may have changed.
func WatchSignIns(view *View) <-chan struct{} { return signIns.Watch(view) }
