package cli

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// awayPlan is a recovery plan that is away from its home region, or has VMs that do not run in this one.
type awayPlan struct {
	rep   *api.Replication
	names *api.ReservedNames
}

// readAwayPlans reads the plans that may concern the declared objects, or those to prune.
func readAwayPlans(ctx context.Context, c *client.Client, objects []spec.Object) ([]awayPlan, error) {
	tenants := map[string]bool{}
	for _, o := range objects {
		if o.Kind == api.KindVM || o.Kind == api.KindVolume || o.Kind == api.KindRecoveryPlan {
			tenant, _ := api.SplitKey(o.Key)
			tenants[tenant] = true
		}
	}
	if len(tenants) == 0 {
		return nil, nil
	}
	plans, err := client.Resource[api.Replication](c, api.KindReplication).All(ctx, client.ListOptions{All: true})
	if err != nil {
		return nil, unlessUnreadable(err)
	}
	var away []awayPlan
	for _, rep := range plans.Items {
		if !tenants[rep.Tenant] || rep.Role == api.RoleWitness || rep.Active() && rep.Home && len(rep.Waiting) == 0 {
			continue
		}
		names, err := c.ReservedNames(ctx, rep.Tenant, rep.Name)
		if err == nil {
			away = append(away, awayPlan{&rep, names})
		} else if unlessUnreadable(err) != nil {
			return nil, err
		}
	}
	return away, nil
}

// skipAway removes the changes of objects that a failover has taken elsewhere. The cluster would refuse them, and with them the
// rest of the files.
func (a *app) skipAway(plans []awayPlan, p *proposal) {
	for _, plan := range plans {
		p.Differences = slices.DeleteFunc(p.Differences, func(d spec.Difference) bool {
			why := whyAway(plan.rep, plan.names, d)
			if why != "" {
				a.notef("%s%s %s is skipped: %s", api.PlanWarning, d.Kind, clean(d.Key), clean(why))
			}
			return why != ""
		})
	}
}

// skipClashes keeps the files of a plan from changing the unrelated objects that have the same names in this region. It hides
// both the declaration and the object, so that nothing is updated, renamed, pruned or destroyed.
func (a *app) skipClashes(plan awayPlan, set *spec.Set, have *inventory) {
	declaresPlan := slices.ContainsFunc(set.Objects, func(o spec.Object) bool { return plan.includes(o, have) })
	for _, clash := range plan.names.Clashes {
		key := api.Key(plan.rep.Tenant, clash.Name)
		named := func(o spec.Object) bool { return o.Kind == clash.Kind && o.Key == key }
		if !slices.ContainsFunc(set.Objects, named) {
			continue
		}
		local := have.current(clash.Kind, key)
		managesLocal := set.Name != "" && local != nil && local.Head().Labels[api.ManagedLabel] == set.Name
		managesRemote := set.Name != "" && clash.ManagedBy == set.Name
		skip := managesRemote
		if managesLocal == managesRemote { // the name of the set does not decide
			skip = declaresPlan
		}
		if skip {
			a.notef("%s%s %s is skipped: the files declare the %[2]s of recovery plan %[4]s, which is not in this region",
				api.PlanWarning, clash.Kind, clean(key), clean(plan.rep.Name))
			set.Objects = slices.DeleteFunc(set.Objects, named)
			have.list = slices.DeleteFunc(have.list, named)
			delete(have.at, clash.Kind+"/"+key)
		} else if managesRemote {
			a.notef("%sthe files apply to this region's %s %s, but recovery plan %s has another one with the same name and set",
				api.PlanWarning, clash.Kind, clean(key), clean(plan.rep.Name))
		}
	}
}

// includes reports whether a declared object is the plan, or certainly one of its VMs.
func (p awayPlan) includes(o spec.Object, have *inventory) bool {
	tenant, name := api.SplitKey(o.Key)
	if tenant != p.rep.Tenant {
		return false
	}
	if o.Kind != api.KindVM {
		return o.Kind == api.KindRecoveryPlan && name == p.rep.Name
	}
	if vm := have.current(o.Kind, o.Key); vm != nil {
		return slices.Contains(p.rep.VMs, vm.Head().ID)
	}
	return slices.Contains(p.names.VMs, name)
}

// unlessUnreadable ignores the answer of an older node, and a missing permission.
func unlessUnreadable(err error) error {
	if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeForbidden {
		return nil
	}
	return err
}

// whyAway says why a recovery plan keeps a file from changing an object; empty: it does not.
func whyAway(rep *api.Replication, reserved *api.ReservedNames, d spec.Difference) string {
	tenant, name := api.SplitKey(d.Key)
	plan, declaresPlan := d.After.(*api.RecoveryPlan)
	isPlan := declaresPlan && name == rep.Name
	held := d.Kind == api.KindVM && slices.Contains(reserved.VMs, name) || d.Kind == api.KindVolume && slices.Contains(reserved.Volumes, name)
	switch {
	case tenant != rep.Tenant || !isPlan && !held || d.Action == spec.Rename || d.Action == spec.None:
		return ""
	case rep.Role != api.RoleOwner:
		return "region " + rep.OwnerRegion + " owns recovery plan " + rep.Name
	case held:
		return "it has not failed over yet; run: debvisor failover retry " + rep.Name
	case !rep.Home && slices.Contains(plan.To, rep.OwnerRegion):
		return "the plan has failed over to this region"
	}
	return ""
}
