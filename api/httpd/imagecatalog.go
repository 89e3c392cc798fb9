package httpd

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// A new disk or volume may name a catalog image that its tenant does not have. The import is a separate entry before the
// request's own, so a retried request proposes the same entry again, and concurrent requests share one download.

func (x *exchange) listCatalog(*catalogInput) error {
	items := catalog.All()
	for i := range items {
		items[i] = items[i].From(x.s.cfg.CatalogMirror)
	}
	return x.answer(http.StatusOK, catalog.Catalog{Items: items})
}

// imageName is an image as a tenant names it.
type imageName struct{ tenant, name string }

// operationsIn lists the operations of entries, including those inside an apply.
func operationsIn(entries []fsm.Entry) (ops []fsm.Operation) {
	for _, e := range entries {
		var many fsm.Operations
		if e.Op != fsm.ApplyMany.Op() || json.Unmarshal(e.Body, &many) != nil {
			many.Operations = []fsm.Operation{{Op: e.Op, Body: e.Body}}
		}
		ops = append(ops, many.Operations...)
	}
	return ops
}

// catalogNames lists the catalog names from which the operations create volumes, except images that they declare or delete.
func catalogNames(view *fsm.View, ops []fsm.Operation) []imageName {
	var names, declared []imageName
	add := func(n imageName) {
		if _, ok := catalog.Find(n.name); ok && !slices.Contains(names, n) {
			names = append(names, n)
		}
	}
	var shared []string
	for _, op := range ops {
		kind, _, _ := strings.Cut(op.Op, ".")
		var o struct {
			api.Meta
			Image  string     `json:"image"`
			Disks  []api.Disk `json:"disks"`
			Shared bool       `json:"shared"`
		}
		rebuilds := op.Op == fsm.RebuildVM.Op()
		relevant := kind == api.KindImage || op.Op == api.KindVM+".put" || op.Op == api.KindVolume+".put" || rebuilds
		if !relevant || json.Unmarshal(op.Body, &o) != nil {
			continue
		}
		tenant := cmp.Or(o.Tenant, api.DefaultTenant)
		if kind == api.KindImage {
			if declared = append(declared, imageName{tenant, o.Name}); o.Shared {
				shared = append(shared, o.Name)
			}
		} else if o.Image != "" && o.Modified == 0 {
			add(imageName{tenant, o.Image})
		}
		if boot := (&api.VM{Disks: o.Disks}).BootDisk(); rebuilds && boot != nil {
			add(imageName{tenant, boot.Image})
		}
		for _, d := range o.Disks {
			if d.Image != "" && d.Volume == "" && !madeFor(view, fsm.VMs.Get(view, api.Key(tenant, o.Name)), tenant, o.Name+"-"+d.Name) {
				add(imageName{tenant, d.Image})
			}
		}
	}
	return slices.DeleteFunc(names, func(n imageName) bool { return slices.Contains(declared, n) || slices.Contains(shared, n.name) })
}

// catalogImports returns the entries that must precede entries: one for each catalog image that is missing, or whose download failed.
func (x *exchange) catalogImports(entries []fsm.Entry) (imports []fsm.Entry, err error) {
	ops := operationsIn(entries)
	names := catalogNames(x.s.cfg.Cluster.State().Read(), ops)
	if len(names) == 0 {
		return nil, nil
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return nil, err
	}
	for _, n := range names {
		var entry fsm.Entry
		key := api.Key(n.tenant, n.name)
		switch have := fsm.ImageFor(view, n.tenant, n.name); {
		case have == nil:
			if err := checkBootable(ops, n); err != nil {
				return nil, err
			}
			if entry, err = x.importEntry(n); err != nil {
				return nil, err
			}
		case have.Tenant == n.tenant && downloadFailed(view, have) && x.alsoMay(authz.Upload, api.KindImage, n.tenant, n.name) == nil:
			entry = fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: x.importName(key), Verb: api.TaskFetch, Kind: api.KindImage, Object: key})
		default:
			continue
		}
		imports = append(imports, entry)
	}
	return imports, nil
}

// checkBootable refuses the import of a catalog image for a VM that cannot boot it.
func checkBootable(ops []fsm.Operation, n imageName) error {
	entry, _ := catalog.Find(n.name)
	for _, op := range ops {
		var vm api.VM
		if op.Op != api.KindVM+".put" && op.Op != fsm.RebuildVM.Op() || json.Unmarshal(op.Body, &vm) != nil {
			continue
		}
		if disk := vm.BootDisk(); disk == nil || disk.Image != n.name || cmp.Or(vm.Tenant, api.DefaultTenant) != n.tenant {
			continue
		}
		if err := entry.Check(&vm); err != nil {
			return err.On(api.KindVM, api.Key(n.tenant, vm.Name))
		}
	}
	return nil
}

// importName derives a task name or request ID for one import from the request.
func (x *exchange) importName(subject string) string {
	return "fetch" + strings.TrimPrefix(x.derivedName(subject), subject)
}

// importEntry returns the entry that creates a catalog image, if the caller may create it.
func (x *exchange) importEntry(n imageName) (fsm.Entry, error) {
	defer func(own authz.Decision) { x.decision = own }(x.decision)
	if err := x.orPlan(authz.Create, func(verb authz.Verb) error {
		return x.allowedAs(verb, api.KindImage, n.tenant, n.name, &draft{makes: true})
	}); err != nil {
		if e, ok := errors.AsType[*api.Error](err); ok {
			_ = e.Do("ask an administrator to import it from the catalog[[: %s]]",
				cmdline.New("image create %s --tenant %s", n.name, n.tenant))
		}
		return fsm.Entry{}, err
	}
	e, _ := catalog.Find(n.name)
	return fsm.Images.Put(e.From(x.s.cfg.CatalogMirror).Image(n.tenant))
}

// downloadFailed reports whether a catalog image has no content, and no download is under way.
func downloadFailed(view *fsm.View, image *api.Image) bool {
	if _, ok := catalog.Of(image); !ok || image.Imported() {
		return false
	}
	for t := range fsm.Tasks.By(view, "object", api.KindImage+"/"+api.Key(image.Tenant, image.Name)) {
		if !t.Ended() {
			return false
		}
	}
	return true
}

// importFirst proposes the catalog imports that entries need, unless the entries would be refused.
func (x *exchange) importFirst(entries ...fsm.Entry) error {
	imports, err := x.catalogImports(entries)
	if err != nil || len(imports) == 0 {
		return err
	}
	state := x.s.cfg.Cluster.State()
	if _, _, err := state.Plan(x.stamped(slices.Concat(imports, entries))); err != nil {
		again, _ := x.catalogImports(entries)
		if len(again) < len(imports) { // another request has imported one meanwhile
			return x.importFirst(entries...)
		}
		if api.CodeOf(err) == api.CodeConflict && !slices.ContainsFunc(imports, func(e fsm.Entry) bool { return e.Op != fsm.SubmitTask.Op() }) {
			return nil // the request may be a retry, whose first outcome Apply remembers
		}
		return x.suggestImage(x.unlessSeen(err))
	}
	for _, entry := range imports {
		entry.RequestID = x.importName(string(entry.Body))
		if _, err := x.propose(entry); err != nil && api.CodeOf(err) != api.CodeConflict { // conflict: another request was faster
			return err
		}
	}
	return nil
}

// importIntoNewTenants adds the catalog imports of tenants that the apply creates to the apply, each after its tenant.
func (x *exchange) importIntoNewTenants(body *api.Apply) error {
	view := x.s.cfg.Cluster.State().Read()
	for _, n := range catalogNames(view, operations(body).Operations) {
		at := slices.IndexFunc(body.Operations, func(o api.Operation) bool {
			var m api.Meta
			return o.Op == api.KindTenant+".put" && json.Unmarshal(o.Body, &m) == nil && m.Name == n.tenant && m.Modified == 0
		})
		if have := fsm.ImageFor(view, n.tenant, n.name); at < 0 || have != nil && have.Tenant != n.tenant {
			continue
		}
		entry, err := x.importEntry(n)
		if err != nil {
			return err
		}
		body.Operations = slices.Insert(body.Operations, at+1, api.Operation{Op: entry.Op, Body: entry.Body})
	}
	return nil
}

// suggestImage adds the nearest known name to the refusal of an image that does not exist.
func (x *exchange) suggestImage(err error) error {
	var name string
	e, ok := errors.AsType[*api.Error](err)
	if !ok || e.Code != api.CodeInvalid {
		return err
	}
	if _, mismatch := fmt.Sscanf(api.Reword(e.Message), "image %q does not exist", &name); mismatch != nil {
		return err
	}
	view, tenant := x.s.cfg.Cluster.State().Read(), tenantOfKey(e.Key)
	var known []string
	for _, image := range slices.AppendSeq(slices.Collect(fsm.Images.Prefix(view, tenant+"/")), fsm.SharedImages(view, tenant)) {
		if x.sees(api.KindImage, api.Key(tenant, image.Name)) {
			known = append(known, image.Name)
		}
	}
	next := "see: debvisor image list"
	if !strings.HasPrefix(e.Field, "cdroms") && !strings.HasPrefix(e.Field, "boot") {
		next += ", and debvisor image catalog"
		for _, entry := range catalog.All() {
			known = append(known, entry.Name)
		}
	}
	near := api.Nearest(name, known)
	if at := slices.IndexFunc(known, func(k string) bool { return strings.HasPrefix(k, name+"-") }); at >= 0 {
		near = known[at]
	}
	if near != "" && near != name {
		next = fmt.Sprintf("did you mean %s? Otherwise %s", near, next)
	}
	told := *e
	return told.Do("%s", next)
}
