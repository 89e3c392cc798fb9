package oidc

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// noteActivation names the credentials that begin to depend on their owner's sign-ins.
func noteActivation(c service.Caller, plan *service.Plan) {
	if plan.Before.ClusterVersion() >= fsm.Version7 || plan.After.ClusterVersion() < fsm.Version7 {
		return
	}
	for user := range fsm.Users.All(plan.After) {
		due := fsm.SignInDue(plan.After, user)
		if due.IsZero() || user.Disabled {
			continue
		}
		names := credentialsOf(c, plan.After, user.Name)
		if len(names) == 0 {
			continue
		}
		if !c.Decide(authz.Read, api.KindUser, &user.Meta).Allowed || !c.Decide(authz.Read, api.KindAPIKey, &api.Meta{}).Allowed {
			plan.Add(plannote.Warning("sign_in_due", "some API keys or certificates of OIDC users are suspended on %s, unless their "+
				"owners sign in; an administrator's plan names them", due.Format(time.DateOnly)))
			continue
		}
		plan.Add(plannote.Warning("sign_in_due", "OIDC user %s must sign in by %s, and then every 30 days, or these are suspended: %s",
			user.Name, due.Format(time.DateOnly), strings.Join(names, ", ")).On(api.KindUser, user.Name))
	}
}

func credentialsOf(c service.Caller, view *fsm.View, user string) (names []string) {
	for key := range fsm.APIKeys.By(view, "owner", user) {
		if key.Expires.IsZero() || key.Expires.After(c.Now()) {
			names = append(names, "key "+key.Name)
		}
	}
	for certificate := range fsm.Certificates.By(view, "subject", user) {
		if certificate.Role == api.CertificateUser && certificate.Good(c.Now()) {
			names = append(names, "certificate "+certificate.Name)
		}
	}
	slices.Sort(names)
	return names
}
