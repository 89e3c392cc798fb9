package app

import (
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		PlanNotes: planNotes,
		Why: map[string]service.Why{
			api.KindCatalog: {Summary: presentCatalog},
			api.KindApp:     {Summary: presentApp, Change: appChange},
		},
		Parts:      map[string]service.Parts{api.KindApp: {Of: partsOf, Code: api.EventAppFailing, Log: logOfParts}},
		Conditions: map[string]service.Judge{api.KindCatalog: judgeCatalogs, api.KindApp: judgeApps},
		Routes:     append(catalogRoutes(), appRoutes()...),
	}
}

// TenantOption is the parameter that selects a tenant.
type TenantOption struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"name of the tenant"`
}

type namedInput struct {
	TenantOption
	Name string `path:"name" maxLength:"63" doc:"name of the installation"`
}

type changeInput struct {
	service.WriteOptions
	TenantOption
	Name string `path:"name" maxLength:"63" doc:"name of the installation"`
}

type catalogInput struct {
	service.WriteOptions
	Name string `path:"name" maxLength:"63" doc:"name of the catalog"`
}

func catalogRoutes() []service.Route {
	update := authz.Right{Verb: authz.Update, Kind: api.KindCatalog, Scope: authz.ScopeCluster}
	return []service.Route{
		service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/catalog-status", Answer: []api.CatalogStatus{},
			Right:   authz.Right{Verb: authz.List, Kind: api.KindCatalog, Scope: authz.ScopeCluster},
			Summary: "List the catalogs with their indexes"}, listCatalogs),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/catalogs/{name}/import", Right: update, Change: true,
			Body: api.CatalogImport{}, BodyBytes: 2 * api.CatalogIndexBytesMax, Answer: api.CatalogStatus{}, Summary: "Import a signed index",
			Description: "An altered, expired or older index is refused, and the stored one stays."}, importCatalog),
		service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/catalogs/{name}/update", Right: update, Change: true,
			Answer: api.CatalogStatus{}, Summary: "Download the index of a catalog"}, updateCatalog),
	}
}

func appRoutes() []service.Route {
	right := func(verb authz.Verb) authz.Right {
		return authz.Right{Verb: verb, Kind: api.KindApp, Scope: authz.ScopeTenant}
	}
	get := func(path string, verb authz.Verb, answer any, summary string) service.Route {
		return service.Route{Method: http.MethodGet, Path: path, Right: right(verb), Answer: answer, Summary: summary}
	}
	post := func(name string, verb authz.Verb, summary, description string) service.Route {
		return service.Route{Method: http.MethodPost, Path: "/v1/apps/{name}/" + name, Right: right(verb), Change: true,
			Body: api.AppRequest{}, BodyBytes: 4 * api.AppValuesBytesMax, Answer: api.Applied{}, Summary: summary, Description: description}
	}
	previewRoute := post("preview", authz.Plan, "Preview an installation, upgrade or removal", "Returns its plan, cost and image scores.")
	previewRoute.Change = false
	previewRoute.Answer = api.AppPreview{}
	images := post("images", authz.Plan, "Download the images of an app", "Needs the permission to create each image.")
	images.Change = false
	statuses := get("/v1/app-status", authz.List, []api.AppStatus{}, "List the installed apps with their state")
	statuses.Description = "Without a tenant, it lists the apps of every tenant that the caller may read."
	statuses.Right = authz.Right{Verb: authz.Read, Kind: authz.KindCluster, Scope: authz.ScopeSelf} // the handler asks for each app
	return []service.Route{
		service.Handle(get("/v1/app-offers", authz.List, []api.AppOffer{}, "Search the catalogs of a tenant"), searchOffers),
		service.Handle(get("/v1/app-offers/{catalog}/{app}", authz.List, api.AppOffer{}, "Show an app of a catalog"), showOffer),
		service.Handle(statuses, listStatuses),
		service.Handle(get("/v1/apps/{name}/status", authz.Read, api.AppStatus{}, "Show the state of an installed app"), showStatus),
		service.Handle(previewRoute, preview),
		service.Handle(images, importImages),
		service.Handle(post(api.AppActionInstall, authz.Create, "Install an app", "Also needs the permission to create each of its objects."),
			change(api.AppActionInstall)),
		service.Handle(post(api.AppActionUpgrade, authz.Update, "Upgrade an app, or change its variables",
			"If VMs must shut down first, the cluster continues the upgrade while the app has the field upgrade."), change(api.AppActionUpgrade)),
		service.Handle(post(api.AppActionRemove, authz.Delete, "Remove an app", "Its volumes and images are kept."), change(api.AppActionRemove)),
	}
}
