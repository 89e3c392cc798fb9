package cli

import (
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// skipAway removes the changes of objects that a failover has taken elsewhere. The cluster would refuse them, and with them the
// rest of the files.
func (a *app) skipAway(ctx context.Context, c *client.Client, p *proposal) error {
	concerned := func(d spec.Difference) bool {
		return d.Action != spec.None && (d.Kind == api.KindVM || d.Kind == api.KindVolume || d.Kind == api.KindRecoveryPlan)
	}
	if !slices.ContainsFunc(p.Differences, concerned) {
		return nil
	}
	plans, err := client.Resource[api.Replication](c, api.KindReplication).All(ctx, client.ListOptions{All: true})
	if err != nil {
		return unlessUnreadable(err)
	}
	for _, rep := range plans.Items {
		if rep.Role == api.RoleWitness || rep.Active() && rep.Home && len(rep.Waiting) == 0 {
			continue
		}
		names, err := c.ReservedNames(ctx, rep.Tenant, rep.Name)
		if err := unlessUnreadable(err); err != nil {
			return err
		}
		p.Differences = slices.DeleteFunc(p.Differences, func(d spec.Difference) bool {
			if names == nil || !concerned(d) {
				return false
			}
			why := whyAway(&rep, names, d)
			if why != "" {
				a.notef("%s%s %s is skipped: %s", api.PlanWarning, d.Kind, clean(d.Key), clean(why))
			}
			return why != ""
		})
	}
	return nil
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
	case tenant != rep.Tenant || !isPlan && !held || d.Action == spec.Rename:
		return ""
	case rep.Role != api.RoleOwner:
		return "region " + rep.OwnerRegion + " owns recovery plan " + rep.Name
	case held:
		return "it waits for: debvisor failover retry " + rep.Name
	case !rep.Home && slices.Contains(plan.To, rep.OwnerRegion):
		return "the plan has failed over to this region"
	}
	return ""
}
