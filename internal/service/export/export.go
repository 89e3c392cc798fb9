package export

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/vmdisks"
	"github.com/debvisor/debvisor/internal/service"
)

type configExportInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"only this tenant, with its objects, users and roles; default: everything"`
}

const exportHeader = `# The configuration of a debvisor cluster, for "debvisor plan" and "debvisor apply".
# It has no disk contents, API keys, passwords or values of secrets.

# Without a set, each object keeps the labels that it has here.
set = ""
`

type configurationFile struct {
	Text string `json:"text" doc:"HCL for debvisor apply"`
}

// Service has the route.
func Service() service.Service {
	route := service.Route{Method: http.MethodGet, Path: "/v1/export", Class: service.ClassExport, Answer: configurationFile{},
		Audited:     true,
		Right:       authz.Right{Verb: authz.Read, Kind: api.KindConfig, Scope: authz.ScopeSelf}, // the handler asks for each object
		Summary:     "Export the configuration as HCL",
		Description: "It has every object that a file can declare and that the caller may read."}
	return service.Service{Routes: []service.Route{service.Handle(route, serve)}}
}

func serve(r service.Request, in *configExportInput) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	if err := mayExport(r, view, in.Tenant); err != nil {
		return err
	}
	var blocks, needs strings.Builder
	for _, kind := range api.Kinds() {
		if !kind.UserEdits && kind.Name != api.KindSecret {
			continue
		}
		for key, row := range r.State().Table(kind.Name).After(view, "") {
			if err := r.Context().Err(); err != nil {
				return err
			}
			if tenant, _ := api.SplitKey(key); kind.TenantScope && in.Tenant != "" && tenant != in.Tenant || !r.Sees(kind.Name, key) {
				continue
			}
			o := kind.New()
			if err := json.Unmarshal(r.ShowChange(api.Change{Kind: kind.Name, Key: key, Before: row, After: row}).After, o); err != nil {
				return err
			}
			if !belongsTo(o, in.Tenant) {
				continue
			}
			needs.WriteString(prerequisite(o))
			if err := writeBlock(&blocks, view, kind, o); err != nil {
				return err
			}
		}
	}
	text := exportHeader
	if needs.Len() > 0 {
		text += "\n# Another cluster also needs:\n" + needs.String()
	}
	return r.Answer(configurationFile{text + blocks.String()})
}

// mayExport refuses an export that would be empty for a reason that it could not show.
func mayExport(r service.Request, view *fsm.View, tenant string) error {
	if tenant == "" && r.TenantBound() && fsm.Suspended(view, r.ImpliedTenant()) {
		tenant = r.ImpliedTenant()
	}
	if tenant == "" {
		return nil
	}
	if err := r.Require(api.RequiredPermission{Verb: string(authz.List), Kind: api.KindVM, Tenant: tenant}); err != nil {
		return err
	}
	if fsm.Tenants.Get(view, tenant) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, tenant)
	}
	return nil
}

// belongsTo reports whether an object is part of the export of a tenant, or with an empty name of the cluster.
func belongsTo(o api.Object, tenant string) bool {
	only := []string{tenant}
	switch o := o.(type) {
	case *api.Tenant:
		return tenant == "" || o.Name == tenant
	case *api.User:
		return tenant == "" || slices.Equal(o.Tenants, only)
	case *api.Role:
		return tenant == "" || slices.Equal(o.Tenants, only)
	}
	return tenant == "" || o.Head().Tenant == tenant
}

// prerequisite is a comment about what no file can carry; empty: the object has nothing like that.
func prerequisite(o api.Object) string {
	switch o := o.(type) {
	case *api.Secret:
		return fmt.Sprintf("# - the value of secret %s in tenant %s\n", api.WrittenSecret(o.Name), o.Tenant)
	case *api.Tenant:
		if o.Suspension != nil {
			return fmt.Sprintf("# - the suspension of tenant %s, whose VMs are all written with their power off\n", o.Name)
		}
	case *api.Image:
		if o.URL == "" {
			return fmt.Sprintf("# - the file of image %s in tenant %s\n", o.Name, o.Tenant)
		}
	}
	return ""
}

func writeBlock(to *strings.Builder, view *fsm.View, kind api.Kind, o api.Object) error {
	if !kind.UserEdits || !api.Declarable(o) {
		return nil
	}
	if vm, ok := o.(*api.VM); ok {
		if fsm.IsTestVM(view, vm) {
			return nil
		}
		o = vmdisks.Declared(vmdisks.Present(vm, func(key string) *api.Volume { return fsm.Volumes.Get(view, key) }))
	}
	text, err := spec.Format(kind.Name, o)
	to.WriteByte('\n')
	to.Write(text)
	return err
}
