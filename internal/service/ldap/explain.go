package ldap

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/ldap/lib/directory"
)

// planNotes names the users that a change of a provider affects, and removes the internal records of accounts from a plan.
func planNotes(c service.Caller, plan *service.Plan) error {
	plan.HideWithRevisions(func(change api.Change) bool { return change.Kind == fsm.LDAPAccounts.Kind() })
	for _, change := range plan.Changes {
		switch change.Kind {
		case api.KindLDAP:
			noteProvider(c, plan, change.Key)
		case api.KindUser:
			noteUser(plan, &change)
		}
	}
	return nil
}

func noteProvider(c service.Caller, plan *service.Plan, name string) {
	warn := func(format string, args ...any) {
		plan.Add(plannote.Warning("ldap_grants", format, args...).On(api.KindLDAP, name))
	}
	after := fsm.LDAPProviders.Get(plan.After, name)
	granted := map[string]bool{}
	if after != nil {
		for _, g := range after.Grants {
			granted[directory.CanonicalDN(g.Group)] = true
			if g.Group == api.LDAPEveryone && slices.Contains(g.Roles, api.RoleAdmin) {
				warn("ldap_provider %s makes every user of the directory an admin", name)
			}
		}
	}
	var losers []string
	for u := range fsm.LDAPUsers(plan.Before, name) {
		group := grantedGroup(fsm.LDAPAccounts.Get(plan.Before, u.Name).Entry)
		if !u.Disabled && !granted[directory.CanonicalDN(group)] && c.Sees(api.KindUser, u.Name) {
			losers = append(losers, u.Name)
		}
	}
	switch {
	case len(losers) == 0:
	case after == nil:
		warn("the users of ldap_provider %s are disabled, and even a revert does not bring back their API keys: %s", name,
			service.FirstOf(losers))
	default:
		warn("these users of ldap_provider %s lose their grant, and are disabled unless another one matches: %s", name,
			service.FirstOf(losers))
	}
}

func noteUser(plan *service.Plan, change *api.Change) {
	was, is := service.Sides[api.User](change)
	provider := was.LDAPProvider()
	if provider == "" {
		return
	}
	warn := func(format string, args ...any) {
		plan.Add(plannote.Warning("ldap_user", format, args...).On(change.Kind, change.Key))
	}
	lostAccess := len(change.After) > 0 && was.Disabled && !fsm.DisabledByAdmin(plan.Before, &was)
	switch {
	case lostAccess && !is.Disabled:
		warn("user %s has lost its access through LDAP; its API keys work again until the next check disables it", was.Name)
	case fsm.LDAPProviders.Get(plan.After, provider) == nil:
	case lostAccess:
		warn("user %s now stays disabled even if the directory restores its access, until an admin enables it", was.Name)
	case len(change.After) == 0:
		warn("a sign-in through ldap_provider %s creates user %s again; to block the user, disable it instead", provider, was.Name)
	case !slices.Equal(was.Roles, is.Roles) || !slices.Equal(was.Tenants, is.Tenants):
		warn("the next check resets the roles and tenants of user %s; change the grants of ldap_provider %s instead", was.Name, provider)
	}
}

func grantedGroup(e api.LDAPEntry) string {
	if len(e.Chain) == 0 {
		return api.LDAPEveryone
	}
	return e.Chain[len(e.Chain)-1]
}

// CountUsers counts the users that have signed in through a provider.
func CountUsers(view *fsm.View, provider string) (enabled, disabled int) {
	for u := range fsm.LDAPUsers(view, provider) {
		if u.Disabled {
			disabled++
		} else {
			enabled++
		}
	}
	return enabled, disabled
}

func summary(s *service.Story, name string) string {
	enabled, disabled := CountUsers(s.View, name)
	return fmt.Sprintf("ldap_provider %s signs in users below %s; known users: %d enabled, %d disabled", name,
		fsm.LDAPProviders.Get(s.View, name).Base, enabled, disabled)
}

func accountHistory(s *service.Story, user string) error {
	account := fsm.LDAPAccounts.Get(s.View, user)
	if account == nil {
		return nil
	}
	reasons := map[string]string{
		api.LDAPRemoved:         "it was removed from the directory, or moved out of the provider's base",
		api.LDAPDisabled:        "its directory account is disabled or has expired",
		api.LDAPNoGrant:         "none of its groups has a grant",
		api.LDAPProviderDeleted: "its LDAP provider was deleted",
	}
	seesGrants := s.Caller.Sees(api.KindLDAP, fsm.Users.Get(s.View, user).LDAPProvider())
	return s.EachChange(fsm.LDAPAccounts.Kind(), user, func(s *service.Story, r *api.Record, c *api.Change) {
		was, is := service.Sides[api.LDAPAccount](c)
		switch {
		case is.ID != account.ID: // an earlier user of that name
		case is.DisabledReason != "":
			s.Add(r, "user %s was disabled, because %s", user, reasons[is.DisabledReason])
		case seesGrants && (was.Entry.DN != is.Entry.DN || grantedGroup(was.Entry) != grantedGroup(is.Entry)):
			s.Add(r, "user %s is %s in the directory, and has the grant for %s", user, api.CleanText(is.Entry.DN, api.LDAPDNLengthMax),
				api.CleanText(grantedGroup(is.Entry), api.LDAPDNLengthMax))
		}
	})
}
