package app

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

func planNotes(c service.Caller, plan *service.Plan) error {
	for _, change := range plan.Changes {
		if change.Kind == api.KindCatalog || change.Kind == fsm.CatalogContents.Kind() {
			plan.Add(catalogNotes(c, plan, change.Key)...)
		}
	}
	return nil
}

func catalogNotes(c service.Caller, plan *service.Plan, name string) (notes []api.Note) {
	warn := func(format string, args ...any) {
		notes = append(notes, plannote.Warning("catalog", "catalog %s %s", name, fmt.Sprintf(format, args...)).On(api.KindCatalog, name))
	}
	var affected []string
	for app := range fsm.Apps.All(plan.After) {
		key := api.Key(app.Tenant, app.Name)
		allowed := func(view *fsm.View) bool {
			return offers{view, app.Tenant, c.Now()}.check(name, app.App, app.Version) == nil
		}
		if app.Catalog == name && allowed(plan.Before) && !allowed(plan.After) && c.Sees(api.KindApp, key) {
			affected = append(affected, key)
		}
	}
	if len(affected) > 0 {
		warn("no longer allows the versions of these apps, which keep running: %s", service.FirstOf(affected))
	}
	catalog := fsm.CatalogNamed(plan.After, name)
	apps := appsOf(plan.After, name)
	if catalog == nil || len(apps) == 0 {
		return notes
	}
	if reason := fsm.CatalogUnusable(plan.After, catalog, c.Now()); reason != "" && !catalog.Disabled {
		warn("cannot be used: %s", reason)
	}
	listed := slices.Concat(catalog.Approved, catalog.Withdrawn)
	for _, approval := range catalog.Approvals {
		listed = append(listed, approval.Approved...)
	}
	unknown := slices.DeleteFunc(listed, func(entry string) bool {
		return slices.ContainsFunc(apps, func(a api.CatalogApp) bool { return entry == a.Name || entry == a.Ref() })
	})
	if len(unknown) > 0 {
		warn("does not offer %s", service.FirstOf(unknown))
	}
	return notes
}

func presentCatalog(s *service.Story, name string) string {
	status := catalogStatus(s.View, fsm.CatalogNamed(s.View, name), s.Caller.Now())
	switch {
	case status.Unusable != "":
		return "catalog " + name + " cannot be used: " + status.Unusable
	case status.Builtin:
		return "catalog " + name + " is built in"
	}
	return fmt.Sprintf("catalog %s has the index with serial %d, stored at %s", name, status.Serial, service.TimeText(status.UpdatedAt))
}

func presentApp(s *service.Story, key string) string {
	app := fsm.Apps.Get(s.View, key)
	reason := problemOf(s.View, app)
	if app.Upgrade != nil {
		reason = "it waits for its VMs to shut down"
	}
	return fmt.Sprintf("app %s (%s/%s@%s) is %s%s", key, app.Catalog, app.App, app.Version, StateOf(s.View, app), service.ReasonText(reason))
}

func appChange(s *service.Story, r *api.Record, c *api.Change) {
	before, after := service.Sides[api.App](c)
	name := cmp.Or(after.Name, before.Name)
	switch {
	case before.Name == "":
		s.Add(r, "app %s was installed from %s/%s@%s %s", name, after.Catalog, after.App, after.Version, service.ByText(r))
	case after.Name == "":
		s.Add(r, "app %s was removed %s", name, service.ByText(r))
	case after.Upgrade != nil:
		s.Add(r, "the upgrade to %s was started %s", after.Upgrade.Request.Version, service.ByText(r))
	case after.Error != "":
		s.Add(r, "%s", after.Error)
	case after.Version != before.Version:
		s.Add(r, "app %s was upgraded from %s to %s %s", name, before.Version, after.Version, service.ByText(r))
	default:
		s.Add(r, "app %s was reconfigured %s", name, service.ByText(r))
	}
}
