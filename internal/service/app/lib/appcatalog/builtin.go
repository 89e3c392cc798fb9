package appcatalog

import (
	_ "embed"

	"github.com/debvisor/debvisor/api"
)

var (
	//go:embed builtin/server.hcl
	server string
	//go:embed builtin/postgresql.hcl
	postgresql string
	//go:embed builtin/nginx.hcl
	nginx string
	//go:embed builtin/docker.hcl
	docker string
)

// Builtin lists the apps that ship with debvisor. Each is its own file followed by server.hcl. A change of either file needs
// a new version.
func Builtin() []api.CatalogApp {
	app := func(name, version, text string) api.CatalogApp {
		return api.CatalogApp{Name: name, Version: version, Description: descriptionOf(text), HCL: text + "\n" + server}
	}
	return []api.CatalogApp{app("docker", "1.0.0", docker), app("nginx", "1.0.0", nginx), app("postgresql", "1.0.0", postgresql)}
}
