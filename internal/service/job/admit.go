package job

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/update"
)

// scheduledTargets is empty for a disabled job, so that its targets never keep a user from disabling it. Every run is checked.
func scheduledTargets(view *fsm.View, o api.Object) []service.Target {
	if job := o.(*api.Job); !job.Disabled {
		return targets(view, job)
	}
	return nil
}

func targets(view *fsm.View, job *api.Job) (all []service.Target) {
	if args := job.Action.Update(); args != nil {
		return update.Targets(view, args)
	}
	protected := protectedVMs(view, job)
	for _, vm := range selectedVMs(view, job) {
		all = append(all, vmTargets(job, vm, protected[vm.ID])...)
	}
	if job.Host == nil {
		return all
	}
	for node := range fsm.Nodes.All(view) {
		if !node.Witness && api.MatchLabels(node.Labels, job.Host.Nodes) {
			all = append(all, service.HostTargets(authz.Execute, node, service.Unattended)...)
		}
	}
	return all
}

func selectedVMs(view *fsm.View, job *api.Job) (vms []*api.VM) {
	if !job.Work().OnVMs() {
		return nil
	}
	for vm := range fsm.VMs.Prefix(view, job.Tenant+"/") {
		if job.Covers(vm) {
			vms = append(vms, vm)
		}
	}
	return vms
}

func vmTargets(job *api.Job, vm *api.VM, protected bool) (all []service.Target) {
	mode := service.Attended
	if backsUp(job) {
		mode = service.Protection(protected)
	}
	for _, need := range job.RequiredPermissions() {
		if need.Kind == api.KindVM {
			all = append(all, service.Target{Verb: authz.Verb(need.Verb), Kind: api.KindVM, Object: &vm.Meta, Mode: mode})
		}
	}
	return all
}

func backsUp(job *api.Job) bool { return job.Action != nil && job.Action.FullVerb() == api.TaskBackup }

// protectedVMs has the IDs of the VMs that a backup job has run on since it was last saved.
func protectedVMs(view *fsm.View, job *api.Job) map[string]bool {
	if !backsUp(job) {
		return nil
	}
	saved := job.Modified
	if owner := fsm.OwnerOf(view, api.KindJob, api.Key(job.Tenant, job.Name)); owner != nil && len(job.Action.VMIDs) > 0 {
		saved = owner.Modified // the job also changes when one of its VMs is renamed
	}
	ids := map[string]bool{}
	for t := range fsm.JobTargets.Prefix(view, api.Key(job.Tenant, job.Name)+".") {
		if t.Created > saved {
			ids[t.VMID] = true
		}
	}
	return ids
}

func allOrNothing(o api.Object) bool { return !backsUp(o.(*api.Job)) }

func unattended(o api.Object) string {
	if backsUp(o.(*api.Job)) {
		return "its backups continue"
	}
	return "its runs fail"
}

// MayRun checks a job's work as the API would check the same requests of the caller.
func MayRun(c service.Caller, view *fsm.View, job *api.Job) error {
	if err := service.RequireAll(c, job.RequiredPermissions()); err != nil {
		return err
	}
	if err := service.CheckTargets(c, targets(view, job)...); err != nil {
		return err
	}
	if job.Action == nil {
		return nil
	}
	for _, vm := range selectedVMs(view, job) {
		if err := c.CheckTask(job.Action.FullVerb(), vm, job.Action.Args); err != nil {
			return err
		}
	}
	return nil
}

// CheckOnlyTarget checks the VM or node to which a run is limited, if there is one. A target that the caller may not read gets
// the same error as one that does not exist.
func CheckOnlyTarget(c service.Caller, view *fsm.View, job *api.Job, name string) error {
	readable := func(vm *api.VM) bool { return vm.Name == name && c.Decide(authz.Read, api.KindVM, &vm.Meta).Allowed }
	if name == "" || job.Host != nil || slices.ContainsFunc(selectedVMs(view, job), readable) {
		return nil // Apply checks a node
	}
	return api.Invalid("target", "the job does not select %.64q", name).On(api.KindJob, api.Key(job.Tenant, job.Name)).
		Allow("a VM or node with the labels that the job selects")
}

// Authorize returns an error unless the owner of a job may do its work now. A backup job always runs; see Omitted.
func Authorize(authority service.Authority, view *fsm.View, job *api.Job) error {
	owner := service.OwnerOf(authority, view, api.KindJob, job)
	if owner == nil || backsUp(job) {
		return nil
	}
	advice := service.TakeOverAdvice(api.KindJob, job)
	if owner.Problem != nil {
		return api.AsError(owner.Problem).Do("%s", advice)
	}
	if err := MayRun(owner.Caller, view, job); err != nil {
		cause := *api.AsError(err)
		cause.Next = "" // that advice is for a caller
		return api.Errorf(api.CodeForbidden, "its owner %s lacks a permission: %v", owner.Name, &cause).Do("%s", advice)
	}
	return nil
}

// Omitted lists the IDs of the VMs that a backup job leaves out because they are denied to its owner. Any other job fails as a whole.
func Omitted(authority service.Authority, view *fsm.View, job *api.Job) []string {
	if !backsUp(job) {
		return nil
	}
	return service.OwnerOf(authority, view, api.KindJob, job).Omitted(targets(view, job))
}

// VisibleTargets lists the targets of a run whose results and output the caller may see.
func VisibleTargets(c service.Caller, view *fsm.View, run *api.JobRun) []*api.JobTarget {
	return slices.DeleteFunc(fsm.TargetsOf(view, run), func(t *api.JobTarget) bool { return !visible(c, view, run, t) })
}

func visible(c service.Caller, view *fsm.View, run *api.JobRun, t *api.JobTarget) bool {
	if t.VMID == "" {
		node := fsm.Nodes.Get(view, t.Label())
		return node == nil || !run.OnHosts ||
			service.CheckTargets(c, service.HostTargets(authz.Read, node, service.Unattended)...) == nil
	}
	vm := targetVM(view, run, t)
	// The labels of a purged VM are unknown, so any deny rule might have applied to it.
	return (vm.ID != "" || !c.HasDenyRules()) && c.Decide(authz.Read, api.KindVM, vm).Allowed
}
