package owner

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes replaces the records of owners in a plan with the warnings of the objects that it saves.
func planNotes(c service.Caller, plan *service.Plan) error {
	plan.HideWithRevisions(func(change api.Change) bool { return change.Kind == fsm.Owners.Kind() })
	for _, change := range plan.Changes {
		if change.Kind == api.KindRole && len(change.After) == 0 {
			noteLiftedRules(c, plan, change.Key)
		}
		o := tables()[change.Kind].Object(plan.After, change.Key)
		if o == nil {
			continue
		}
		was := fsm.OwnerOf(plan.Before, change.Kind, change.Key)
		is := fsm.OwnerOf(plan.After, change.Kind, change.Key)
		if was != nil && is != nil && was.PrincipalID != is.PrincipalID {
			plan.Add(plannote.Info("owner_changed", "%s %s gets the owner %s instead of %s", change.Kind, change.Key, is.Principal,
				was.Principal).On(change.Kind, change.Key))
		}
		for _, warning := range service.Warnings(c, plan.After, change.Kind, o) {
			plan.Add(plannote.Warning("owner_limited", "%s %s: %s", change.Kind, change.Key, warning).On(change.Kind, change.Key))
		}
	}
	return nil
}

// noteLiftedRules names the objects without a current owner that only the deny rules of a deleted role still limit.
func noteLiftedRules(c service.Caller, plan *service.Plan, role string) {
	var names []string
	for kind, o := range Objects(plan.After) {
		key := kind.Key(o.Head().Tenant, o.Head().Name)
		row := fsm.OwnerOf(plan.After, kind.Name, key)
		if row == nil || !slices.Contains(row.Roles, role) || !c.Sees(kind.Name, key) {
			continue
		}
		if owner := service.OwnerOf(c, plan.After, kind.Name, o); owner.Problem != nil && owner.Restricted() {
			names = append(names, kind.Name+" "+key)
		}
	}
	if len(names) > 0 {
		plan.Add(plannote.Warning("deny_lifted", "the deny rules of role %s stop limiting %s", role, service.FirstOf(names)).
			On(api.KindRole, role))
	}
}
