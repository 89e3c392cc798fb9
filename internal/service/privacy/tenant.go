package privacy

import (
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dependents"
)

// erasedBackupsBytesMax bounds the names of the backups in the entry of an erasure. It is enough for about 4,000.
const erasedBackupsBytesMax = fsm.EntrySizeMax / 2

func eraseRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/tenants/{name}/erase", Change: true, Status: http.StatusNoContent,
		Right: service.InCluster(authz.Delete, api.KindTenant), Summary: "Delete a tenant and all its objects",
		Description: "The deletion is atomic, and fails if an object changes during the request. The plan lists the objects. It also " +
			"deletes the tenant's trash and backups, and fails if a backup is kept or locked. Child tenants, OIDC and LDAP providers, and " +
			"users, keys, roles and compliance rules that are shared with other tenants must be removed from the tenant first."},
		eraseTenant)
}

// eraseTenant deletes what is in a tenant and the tenant in one entry. What comes
// into it meanwhile has Apply refuse everything.
func eraseTenant(r service.Request, in *service.NamedChange) error {
	view, err := r.Read()
	if err != nil {
		return err
	}
	tenant := fsm.Tenants.Get(view, in.Name)
	if tenant == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindTenant, in.Name)
	}
	e := &erasure{request: r, view: view, tenant: in.Name}
	for _, add := range []func() error{e.objects, e.unprotected, e.backups, e.members, e.roles, e.secrets, e.complianceRules} {
		if err := add(); err != nil {
			return err
		}
	}
	e.add(fsm.Tenants.Delete("", tenant.Name, tenant.Modified))
	if n := len(e.operations); n > fsm.OperationsMax {
		next := "delete some of them first"
		if fsm.OwnUsage(view, in.Name).DNSRecords > 0 {
			next += ", such as its DNS records: debvisor dns zone delete ZONE --tenant " + in.Name
		}
		return api.Errorf(api.CodeLimit, "has %d objects", n-1).On(api.KindTenant, in.Name).
			Allow("at most %d at once", fsm.OperationsMax-1).Do("%s", next)
	}
	in.AcceptDataLoss = true // the request names everything in the tenant
	return r.Change(in.WriteOptions, fsm.ApplyMany.Entry(fsm.Operations{Operations: e.operations}), r.AnswerNothing)
}

// erasure collects what goes with a tenant, users of a thing before the thing.
type erasure struct {
	request    service.Request
	view       *fsm.View
	tenant     string
	operations []fsm.Operation

	begun, gone map[string]bool // VMs and volumes, by ID
}

func (e *erasure) add(entry fsm.Entry) {
	e.operations = append(e.operations, fsm.Operation{Op: entry.Op, Body: entry.Body})
}

func (e *erasure) mayDelete(kind, tenant, name string) error {
	return e.request.Require(api.RequiredPermission{Verb: string(authz.Delete), Kind: kind, Tenant: tenant, Name: name})
}

// only reports whether what is in those tenants is in no other.
func (e *erasure) only(tenants []string) bool {
	return !slices.ContainsFunc(tenants, func(t string) bool { return t != e.tenant })
}

// objects are those whose names are the tenant's own. Volumes that were made for
// a VM go with it.
func (e *erasure) objects() error {
	for _, k := range slices.Backward(api.Kinds()) {
		if !k.TenantScope || !k.UserEdits || k.Name == api.KindVolume { // those go among the VMs
			continue
		}
		if k.Name == api.KindVM {
			if err := e.disks(); err != nil {
				return err
			}
			continue
		}
		for key := range e.request.State().Table(k.Name).After(e.view, e.tenant+"/") {
			_, name, _ := strings.Cut(key, "/")
			if !strings.HasPrefix(key, e.tenant+"/") {
				break
			}
			if err := e.object(k.Name, name); err != nil {
				return err
			}
		}
	}
	return nil
}

func (e *erasure) object(kind, name string) error {
	if err := e.mayDelete(kind, e.tenant, name); err != nil {
		return err
	}
	table := e.request.State().Table(kind)
	e.add(table.Delete(e.tenant, name, table.Object(e.view, api.Key(e.tenant, name)).Head().Modified))
	return nil
}

// disks are the VMs and their volumes: a VM goes before the volumes that it has, and
// clones go before what they may still need.
func (e *erasure) disks() error {
	e.begun, e.gone = map[string]bool{}, map[string]bool{}
	for vm := range fsm.VMs.Prefix(e.view, e.tenant+"/") {
		if err := e.vm(vm); err != nil {
			return err
		}
	}
	for v := range fsm.Volumes.Prefix(e.view, e.tenant+"/") {
		if err := e.volume(v); err != nil {
			return err
		}
	}
	return nil
}

func (e *erasure) vm(vm *api.VM) error {
	if e.begun[vm.ID] {
		return nil
	}
	e.begun[vm.ID] = true
	for _, d := range vm.Disks {
		if err := e.clones(d.Volume); err != nil {
			return err
		}
	}
	if s := fsm.LocalStandbys.Get(e.view, vm.ID); s != nil { // first, because deleting the VM would keep and rename some
		for _, d := range s.Disks {
			if err := e.volume(fsm.StandbyVolumeOf(e.view, d)); err != nil {
				return err
			}
		}
	}
	e.gone[vm.ID] = true
	return e.object(api.KindVM, vm.Name)
}

func (e *erasure) clones(volume string) error {
	for clone := range fsm.Volumes.By(e.view, "source", api.Key(e.tenant, volume)) {
		if err := e.volume(clone); err != nil {
			return err
		}
	}
	return nil
}

func (e *erasure) volume(v *api.Volume) error {
	for vm := range fsm.VMs.By(e.view, "volume", api.Key(e.tenant, v.Name)) {
		if err := e.vm(vm); err != nil {
			return err
		}
		if !e.gone[vm.ID] {
			return nil // the turn of its volumes comes
		}
	}
	if v.OwnerVM != "" || e.begun[v.ID] {
		return nil
	}
	e.begun[v.ID] = true
	if err := e.clones(v.Name); err != nil {
		return err
	}
	return e.object(api.KindVolume, v.Name)
}

// unprotected names all protected objects at once, whereas Apply would refuse at the first.
func (e *erasure) unprotected() error {
	var protected []string
	for vm := range fsm.VMs.Prefix(e.view, e.tenant+"/") {
		if vm.Protected {
			protected = append(protected, "vm "+vm.Name)
		}
	}
	for v := range fsm.Volumes.Prefix(e.view, e.tenant+"/") {
		if v.Protected {
			protected = append(protected, "volume "+v.Name)
		}
	}
	if len(protected) == 0 {
		return nil
	}
	kind, name, _ := strings.Cut(protected[0], " ")
	return api.Errorf(api.CodeConflict, "has objects that are protected against deletion: %s", dependents.List(protected)).
		On(api.KindTenant, e.tenant).Do("unprotect each[[, e.g.: %s]]", cmdline.New("%s unprotect %s", kind, name).In(e.tenant))
}

// backups follow the objects, because recovery plans and restores hold some.
func (e *erasure) backups() error {
	var keys, held []string
	for b := range fsm.Backups.Prefix(e.view, e.tenant+"/") {
		if b.State == api.BackupDeleting {
			continue
		}
		if err := e.mayDelete(api.KindBackup, e.tenant, b.Name); err != nil {
			return err
		}
		keys = append(keys, api.Key(e.tenant, b.Name))
		switch now := e.request.Now(); {
		case b.LockedUntil.After(now):
			held = append(held, b.Name+" (locked until "+service.TimeText(b.LockedUntil)+")")
		case b.Kept && b.State == api.BackupReady || b.Anomaly.Active(now):
			held = append(held, b.Name+" (kept)")
		}
	}
	switch {
	case len(keys) == 0:
		return nil
	case len(held) > 0:
		return api.Errorf(api.CodeConflict, "%d of its %d backups cannot be deleted: %s", len(held), len(keys), dependents.List(held)).
			On(api.KindTenant, e.tenant).
			Do("wait for the locks to expire, and release the kept backups[[: %s]]", cmdline.New("backup release NAME").In(e.tenant))
	case e.view.ClusterVersion() < fsm.Version7:
		return api.Errorf(api.CodeConflict, "still has %d backups", len(keys)).On(api.KindTenant, e.tenant).
			Do("delete them first, or finish the upgrade[[: %s]]", cmdline.New("upgrade activate"))
	case len(strings.Join(keys, `","`)) > erasedBackupsBytesMax:
		return api.Errorf(api.CodeLimit, "has %d backups, which are too many for one change", len(keys)).On(api.KindTenant, e.tenant).
			Do("prune them first[[: %s]]", cmdline.New("backup prune --keep-last 1").In(e.tenant))
	}
	for some := range slices.Chunk(keys, fsm.OperationsMax) {
		e.add(fsm.DropBackups.Entry(fsm.BackupDrop{Backups: some}))
	}
	e.request.Note(plannote.Warning(plannote.DataDeleted, "all backups of tenant %s are deleted permanently (%d)",
		e.tenant, len(keys)).On(api.KindTenant, e.tenant))
	return nil
}

// members are the users and keys that act in this tenant and nowhere else. Keys
// go with whom they belong to.
func (e *erasure) members() error {
	gone := map[string]bool{}
	for u := range fsm.Users.By(e.view, "tenant", e.tenant) {
		if e.only(u.Tenants) {
			if err := e.mayDelete(api.KindUser, "", u.Name); err != nil {
				return err
			}
			gone[u.Name] = true
			e.add(fsm.Users.Delete("", u.Name, u.Modified))
		}
	}
	for k := range fsm.APIKeys.By(e.view, "tenant", e.tenant) {
		if e.only(k.Tenants) && !gone[k.Owner] {
			if err := e.mayDelete(api.KindAPIKey, "", k.Name); err != nil {
				return err
			}
			e.add(fsm.DeleteKey.Entry(fsm.KeyDelete{Name: k.Name, Revision: k.Modified}))
		}
	}
	return nil
}

// roles are those that exist in this tenant and nowhere else, heirs before what they
// inherit. Who has one acts here only, and is gone by then.
func (e *erasure) roles() error {
	var left []*api.Role
	for r := range fsm.Roles.By(e.view, "tenant", e.tenant) {
		if e.only(r.Tenants) {
			left = append(left, r)
		}
	}
	for len(left) > 0 {
		i := slices.IndexFunc(left, func(r *api.Role) bool {
			return !slices.ContainsFunc(left, func(heir *api.Role) bool { return slices.Contains(heir.Inherits, r.Name) })
		})
		i = max(0, i) // there is always one: Apply lets no role inherit itself
		if err := e.mayDelete(api.KindRole, "", left[i].Name); err != nil {
			return err
		}
		e.add(fsm.Roles.Delete("", left[i].Name, left[i].Modified))
		left = slices.Delete(left, i, i+1)
	}
	return nil
}

// secrets come last: objects refer to them, and keys are put there.
func (e *erasure) secrets() error {
	for s := range fsm.Secrets.Prefix(e.view, e.tenant+"/") {
		if err := e.mayDelete(api.KindSecret, e.tenant, s.Name); err != nil {
			return err
		}
		e.add(fsm.DropSecret.Entry(fsm.SecretDrop{Tenant: e.tenant, Name: s.Name, Revision: s.Modified}))
	}
	return nil
}

// complianceRules deletes the rules of this tenant alone. Without the tenant, they would apply to all others.
func (e *erasure) complianceRules() error {
	for r := range fsm.ComplianceRules.By(e.view, "tenants", e.tenant) {
		if e.only(r.Tenants) {
			if err := e.mayDelete(api.KindComplianceRule, "", r.Name); err != nil {
				return err
			}
			e.add(fsm.ComplianceRules.Delete("", r.Name, r.Modified))
		}
	}
	return nil
}
