package app

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeCatalogs(r *service.Report) {
	for catalog := range fsm.Catalogs.All(r.View) {
		if catalog.Disabled || catalog.Name == api.BuiltinCatalog {
			continue
		}
		c := r.Check(&catalog.Meta, api.EventCatalogFailing).Do("catalog update %s", catalog.Name)
		if catalog.URL == "" {
			c.Do("catalog import %s FILE", catalog.Name)
		}
		switch status := catalogStatus(r.View, catalog, r.Now); {
		case status.Error != "":
			c.Fail("catalog %s cannot be updated, so withdrawals do not arrive: %s", catalog.Name, status.Error)
			c.Manually("Correct the catalog's address and keys, or have its publisher repair the index.")
		case status.Serial == 0:
			c.Unknown("catalog %s has no index yet", catalog.Name)
		case status.Unusable != "":
			c.Fail("catalog %s cannot be used: %s", catalog.Name, status.Unusable)
			c.Manually("Get a current index from the publisher, signed with one of the catalog's keys.")
		default:
			c.OK("the index of catalog %s is valid until %s", catalog.Name, service.TimeText(status.Expires))
		}
	}
}

func judgeApps(r *service.Report) {
	for app := range fsm.Apps.All(r.View) {
		key := api.Key(app.Tenant, app.Name)
		intact := r.Check(&app.Meta, api.EventAppFailing).See("app show %s", app.Name)
		if problem := problemOf(r.View, app); problem != "" {
			intact.Fail("app %s: %s", key, problem)
			adviseRepair(intact, app)
		} else {
			intact.OK("app %s has all its VMs and volumes", key)
		}
		c := r.Check(&app.Meta, api.EventAppWithdrawn)
		catalog := fsm.CatalogNamed(r.View, app.Catalog)
		switch reason := WithdrawalOf(r.View, app); {
		case reason != "":
			c.Do("app upgrade %s", app.Name).Fail("app %s has %s@%s, which was withdrawn: %s", key, app.App, app.Version, reason)
			c.Manually("Make sure that the catalog has a newer approved version. The upgrade may restart the app's VMs.")
		case catalog == nil || fsm.CatalogUnusable(r.View, catalog, r.Now) != "":
			c.Unknown("app %s gets no upgrades or withdrawals, because catalog %s is deleted or unusable", key, app.Catalog)
		default:
			c.OK("app %s has %s@%s, which is not withdrawn", key, app.App, app.Version)
		}
	}
}

// adviseRepair advises no upgrade for a missing volume, which would come back empty.
func adviseRepair(c *service.Condition, app *api.App) {
	if app.Error != "" {
		c.Manually("Fix the cause of the error.").Do("app upgrade %s", app.Name)
	} else {
		c.Manually("Restore the missing VM or volume from the trash or a backup, and attach a detached disk again.")
	}
}
