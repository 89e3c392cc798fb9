package httpd

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	jobs "github.com/debvisor/debvisor/internal/service/job"
)

// A rule that denies reading a VM also hides the objects that name it. A role that merely lacks permissions for VMs still gets them.

var keyPattern = regexp.MustCompile(`[a-z0-9-]+/[a-z0-9-]+`)

func namesVMs(kind string) bool {
	return slices.Contains([]string{api.KindAlert, api.KindForward, api.KindInstance, api.KindJobRun, api.KindTask}, kind)
}

func (x *exchange) aboutHiddenVM(r *rules, q *authz.Request) bool {
	if q.Name == "" || !namesVMs(q.Kind) {
		return false
	}
	// Admission checks the VM of a forward that is saved. A refusal here would count as a demotion of its owner, which leaves it open.
	if q.Kind == api.KindForward && (q.Verb == authz.Create || q.Verb == authz.Update) {
		return false
	}
	view := x.s.cfg.Cluster.State().Read()
	res := x.s.resources[q.Kind]
	return caller{x}.HasDenyRules() && x.namesDenied(r, view, res.object(view, res.kind().Key(q.Tenant, q.Name)))
}

// namedHiddenVM is aboutHiddenVM for the former row of an object, which may be deleted.
func (x *exchange) namedHiddenVM(kind api.Kind, row json.RawMessage) bool {
	if len(row) == 0 || !namesVMs(kind.Name) || !(caller{x}).HasDenyRules() {
		return false
	}
	r, err := x.rules()
	if err != nil {
		return true
	}
	o := kind.New()
	if err := json.Unmarshal(row, o); err != nil {
		return true
	}
	return x.namesDenied(r, x.s.cfg.Cluster.State().Read(), o)
}

func (x *exchange) hidesAny(r *rules, vms []*api.Meta) bool {
	return slices.ContainsFunc(vms, func(vm *api.Meta) bool { return x.denies(r, api.KindVM, vm) })
}

func (x *exchange) vmsNamedBy(r *rules, view *fsm.View, o api.Object) []*api.Meta {
	switch o := o.(type) {
	case *api.Forward:
		return vmsOfForward(r, view, o)
	case *api.Instance:
		return vmsCalled(view, o.VM)
	case *api.JobRun:
		return vmsOfRun(view, o)
	case *api.Task:
		if o.By != x.who.by { // whoever starts a task has to be able to wait for it
			return x.vmsOfTask(view, o)
		}
	}
	return nil
}

// vmsOnceCalled is vmsCalled for a key in a task. A VM that was renamed or purged since may have had the labels of any deny rule.
func (x *exchange) vmsOnceCalled(view *fsm.View, key string) []*api.Meta {
	vms := vmsCalled(view, key)
	vm := vms[0]
	if len(vms) > 1 || vm.ID != "" || fsm.Tenants.Get(view, vm.Tenant) == nil {
		return vms
	}
	r, err := x.rules()
	if err != nil {
		return vms // every request is denied
	}
	return r.possibleVMs(vm.Tenant, vm.Name)
}

// vmsCalled returns the VM with a key, or else those in the trash. Of any other VM, only the name is known.
func vmsCalled(view *fsm.View, key string) []*api.Meta {
	if vm := fsm.VMs.Get(view, key); vm != nil {
		return []*api.Meta{&vm.Meta}
	}
	tenant, name := api.SplitKey(key)
	vms := []*api.Meta{{Tenant: tenant, Name: name}}
	for item := range fsm.Trash.Prefix(view, tenant+"/") {
		if item.VM != nil && item.VM.Name == name {
			vms = append(vms, &item.VM.Meta)
		}
	}
	return vms
}

// boundVM is the VM of a forward, also in the trash; nil after a purge, or without a forward.
func boundVM(view *fsm.View, f *api.Forward) *api.VM {
	if f == nil {
		return nil
	}
	if vm := fsm.ForwardedVM(view, f); vm != nil {
		return vm
	}
	if item := fsm.TrashOf(view, api.KindVM, f.Tenant, f.VMID); item != nil {
		return item.VM
	}
	return nil
}

// vmsOfForward also takes a former state of a forward, which may name a VM that was renamed or purged since.
func vmsOfForward(r *rules, view *fsm.View, f *api.Forward) []*api.Meta {
	if vm := boundVM(view, f); vm != nil {
		return []*api.Meta{&vm.Meta, {Tenant: vm.Tenant, Name: cmp.Or(f.VM, vm.Name), Labels: vm.Labels}}
	}
	if f == nil || f.VM == "" {
		return nil
	}
	return r.possibleVMs(f.Tenant, f.VM)
}

// possibleVMs stands in for a VM that is gone. It had one of these names, and may have had the labels of any deny rule.
func (r *rules) possibleVMs(tenant string, names ...string) (vms []*api.Meta) {
	for _, name := range names {
		vms = append(vms, &api.Meta{Tenant: tenant, Name: name})
		for _, labels := range r.deniedLabels {
			vms = append(vms, &api.Meta{Tenant: tenant, Name: name, Labels: labels})
		}
	}
	return vms
}

func vmsOfRun(view *fsm.View, run *api.JobRun) (vms []*api.Meta) {
	if run.OnHosts {
		return nil
	}
	for _, name := range run.Except {
		vms = append(vms, vmsCalled(view, api.Key(run.Tenant, name))...)
	}
	switch vm := jobs.ReasonVM(view, run); {
	case vm == nil:
		return vms
	case vm.ID == "":
		return append(vms, vmsCalled(view, api.Key(vm.Tenant, vm.Name))...)
	default:
		return append(vms, vm)
	}
}

func (x *exchange) vmsOfTask(view *fsm.View, t *api.Task) (vms []*api.Meta) {
	switch {
	case t.Kind == api.KindVM:
		return x.vmsOnceCalled(view, t.Object)
	case t.Verb == api.TaskDrain || t.Verb == api.TaskBalance: // their arguments, progress and errors have the keys of VMs
		text, _ := json.Marshal(t) // it is a stored row
		for _, key := range keyPattern.FindAllString(string(text), -1) {
			vms = append(vms, x.vmsOnceCalled(view, key)...)
		}
		return vms
	}
	var args struct{ VM string } // e.g. of a job's webhook
	if err := json.Unmarshal(t.Args, &args); err != nil || args.VM == "" {
		return nil
	}
	return x.vmsOnceCalled(view, api.Key(t.Tenant, nameOfKey(args.VM)))
}
