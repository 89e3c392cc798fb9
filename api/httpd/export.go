package httpd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/vmdisks"
)

type configExportInput struct {
	Tenant string `query:"tenant" maxLength:"63" doc:"only this tenant, with its objects, users and roles; default: everything"`
}

const exportHeader = `# The configuration of a debvisor cluster, for "debvisor plan" and "debvisor apply".
# It has no disk contents, API keys, passwords or values of secrets.

# Without a set, each object keeps the labels that it has here.
set = ""
`

func (s *Server) registerExport() error {
	return handle(s, route{method: http.MethodGet, path: "/v1/export", class: classExport, answer: hclText{}, noted: true,
		right:   authz.Right{Verb: authz.Read, Kind: api.KindConfig, Scope: authz.ScopeSelf},
		summary: "Export the configuration as HCL",
		about:   "It has every object that a file can declare and that the caller may read."}, (*exchange).export)
}

func (x *exchange) export(in *configExportInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	if err := x.mayExport(view, in.Tenant); err != nil {
		return err
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.uploads)
	if err != nil {
		return err
	}
	defer leave()
	var blocks, needs strings.Builder
	for _, kind := range api.Kinds() {
		if !kind.UserEdits && kind.Name != api.KindSecret {
			continue
		}
		for key, row := range x.s.resources[kind.Name].rows(view, "") {
			if x.ctx().Err() != nil {
				return x.ctx().Err()
			}
			if tenant, _ := api.SplitKey(key); kind.TenantScope && in.Tenant != "" && tenant != in.Tenant || !x.sees(kind.Name, key) {
				continue
			}
			shown, _ := x.showChange(api.Change{Kind: kind.Name, Key: key, Before: row, After: row})
			o := kind.New()
			if err := json.Unmarshal(shown.After, o); err != nil {
				return err
			}
			if !belongsTo(o, in.Tenant) {
				continue
			}
			needs.WriteString(prerequisite(o))
			if err := x.writeBlock(&blocks, view, kind, o); err != nil {
				return err
			}
		}
	}
	text := exportHeader
	if needs.Len() > 0 {
		text += "\n# Another cluster also needs:\n" + needs.String()
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, hclText{text + blocks.String()})
}

// mayExport refuses an export that would be empty for a reason that it could not show.
func (x *exchange) mayExport(view *fsm.View, tenant string) error {
	asked := x.who.tenants
	if tenant != "" {
		asked = []string{tenant}
	}
	for _, name := range asked {
		if err := x.allowed(authz.List, api.KindVM, name, ""); err != nil {
			return err
		}
		if fsm.Tenants.Get(view, name) == nil {
			return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, name)
		}
	}
	if x.s.cfg.HCL == nil {
		return api.Errorf(api.CodeUnavailable, "this node cannot render HCL")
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

func (x *exchange) writeBlock(to *strings.Builder, view *fsm.View, kind api.Kind, o api.Object) error {
	if !kind.UserEdits || !api.Declarable(o) {
		return nil
	}
	if vm, ok := o.(*api.VM); ok {
		if fsm.IsTestVM(view, vm) {
			return nil
		}
		o = vmdisks.Declared(vmdisks.Present(vm, func(key string) *api.Volume { return fsm.Volumes.Get(view, key) }))
	}
	text, err := x.s.cfg.HCL(kind.Name, o)
	to.WriteByte('\n')
	to.Write(text)
	return err
}
