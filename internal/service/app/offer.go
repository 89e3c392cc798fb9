package app

import (
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/app/lib/appcatalog"
)

// offers are the catalogs as one tenant sees them.
type offers struct {
	view   *fsm.View
	tenant string
	now    time.Time
}

func (o offers) check(catalog, app, version string) *api.Error {
	return fsm.CheckInstallable(o.view, o.tenant, catalog, app, version, o.now)
}

// versions lists the versions of an app, newest first.
func (o offers) versions(catalog, name string) []api.CatalogApp {
	all := slices.DeleteFunc(slices.Clone(appsOf(o.view, catalog)), func(a api.CatalogApp) bool { return a.Name != name })
	slices.SortFunc(all, func(a, b api.CatalogApp) int { return appcatalog.CompareVersions(b.Version, a.Version) })
	return all
}

// find returns a version, whether or not it may be installed. The default is the newest approved one, and a prerelease only if
// there is nothing else.
func (o offers) find(catalog, name, version string) (*api.CatalogApp, error) {
	refusal := o.check(catalog, name, version)
	all := o.versions(catalog, name)
	if refusal != nil && (refusal.Code == api.CodeNotFound || len(appsOf(o.view, catalog)) == 0) {
		return nil, refusal
	}
	if len(all) == 0 {
		return nil, api.Errorf(api.CodeNotFound, "catalog %s has no app %s", catalog, name).
			Allow("%s", service.FirstOf(appNames(o.view, catalog)))
	}
	if version != "" {
		at := slices.IndexFunc(all, func(a api.CatalogApp) bool { return a.Version == version })
		if at < 0 {
			return nil, api.Errorf(api.CodeNotFound, "%s/%s has no version %s", catalog, name, version).
				Do("list the versions[[: %s]]", cmdline.New("app show %s/%s", catalog, name))
		}
		return &all[at], nil
	}
	approved := func(a api.CatalogApp) bool { return o.check(catalog, name, a.Version) == nil }
	at := slices.IndexFunc(all, func(a api.CatalogApp) bool { return approved(a) && !strings.Contains(a.Version, "-") })
	if at < 0 {
		at = slices.IndexFunc(all, approved)
	}
	return &all[max(at, 0)], nil
}

// newer returns the version that an upgrade would choose, or nil.
func (o offers) newer(installed *api.App) *api.CatalogApp {
	app, err := o.find(installed.Catalog, installed.App, "")
	if err != nil || o.check(installed.Catalog, app.Name, app.Version) != nil {
		return nil
	}
	if appcatalog.CompareVersions(app.Version, installed.Version) <= 0 {
		return nil
	}
	return app
}

func (o offers) describe(catalog string, app *api.CatalogApp) api.AppOffer {
	offer := api.AppOffer{Catalog: catalog, Name: app.Name, Version: app.Version, Description: app.Description, Versions: []string{}}
	for _, other := range o.versions(catalog, app.Name) {
		if o.check(catalog, app.Name, other.Version) == nil {
			offer.Versions = append(offer.Versions, other.Version)
		}
	}
	if refusal := o.check(catalog, app.Name, app.Version); refusal != nil {
		offer.Unavailable = refusal.Message
	}
	return offer
}

type searchInput struct {
	TenantOption
	Search string `query:"search" maxLength:"200" doc:"words that the name or description must contain"`
}

func searchOffers(r service.Request, in *searchInput) error {
	o := offers{r.ReadAvailable(), r.Tenant(), r.Now()}
	words := strings.Fields(strings.ToLower(in.Search))
	items := []api.AppOffer{}
	for _, catalog := range catalogsOf(o.view) {
		for _, name := range appNames(o.view, catalog.Name) {
			app, err := o.find(catalog.Name, name, "")
			if err != nil {
				break // the catalog is not for this tenant
			}
			text := strings.ToLower(catalog.Name + "/" + name + " " + app.Description)
			if !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) }) {
				items = append(items, o.describe(catalog.Name, app))
			}
		}
	}
	return r.Answer(items)
}

type offerInput struct {
	TenantOption
	Catalog string `path:"catalog" maxLength:"63" doc:"name of the catalog"`
	App     string `path:"app" maxLength:"63" doc:"name of the app"`
	Version string `query:"version" maxLength:"40" doc:"default: the newest approved version"`
}

func showOffer(r service.Request, in *offerInput) error {
	o := offers{r.ReadAvailable(), r.Tenant(), r.Now()}
	app, err := o.find(in.Catalog, in.App, in.Version)
	if err != nil {
		return err
	}
	offer := o.describe(in.Catalog, app)
	offer.HCL = app.HCL
	offer.Variables, err = appcatalog.Variables(r.Context(), app)
	if err != nil {
		offer.Unavailable = api.CleanText(err.Error(), api.TextLengthMax)
	}
	return r.Answer(offer)
}
