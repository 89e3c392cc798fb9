package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// VolumeRedirect is the redirect of a volume, which may be nil; nil: the volume has all writes.
func VolumeRedirect(r Reader, v *api.Volume) *api.Redirect {
	if v == nil {
		return nil
	}
	for stored := range Replicas.By(r, "of_id", v.ID) {
		if stored.Redirect != nil && !stored.Delete {
			return stored.Redirect
		}
	}
	return nil
}

// RedirectRefusal is the error for any use of a volume that has a redirect.
func RedirectRefusal(v *api.Volume, redirect *api.Redirect) *api.Error {
	return api.Errorf(api.CodeConflict, "volume %s lacks the newest writes, which were redirected to %s on node %s outside debvisor",
		v.Name, redirect.File, redirect.Node).Do("merge or discard them; for the commands, attach the volume to a VM if " +
		"it has none, and see: debvisor health")
}

// DisksRedirected refuses to copy or open the disks of a VM while one of them has a redirect.
func DisksRedirected(r Reader, vm *api.VM) *api.Error {
	for _, v := range diskVolumes(r, vm) {
		if redirect := VolumeRedirect(r, v); redirect != nil {
			return RedirectRefusal(v, redirect).On(api.KindVM, keyOf(&vm.Meta)).Do("merge or discard them; see: debvisor health vm/%s", vm.Name)
		}
	}
	return nil
}

// RedirectReport is the body of replica.redirect.
type RedirectReport struct {
	VM       string        `json:"vm"` // ID of the VM that has the volume
	Gen      uint64        `json:"gen"`
	Node     string        `json:"node"`
	Epoch    uint64        `json:"epoch"`
	Replica  string        `json:"replica"`
	Revision uint64        `json:"revision"`          // of the replica, read before the node looked
	Redirect *api.Redirect `json:"redirect,omitzero"` // nil: it has ended
}

// ReportRedirect records what the owner of a VM has found. That replaces any decision, which was about another finding.
var ReportRedirect = transition("replica.redirect", Replicas, func(tx *Tx, in RedirectReport) (*api.Replica, *api.Error) {
	if _, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	have := Replicas.Get(tx, in.Replica)
	if have == nil || have.Redirect != nil && have.Modified != in.Revision {
		return nil, api.Errorf(api.CodeConflict, "has changed").On(api.KindReplica, in.Replica)
	}
	r := *have
	r.Redirect = nil
	if in.Redirect != nil {
		found := *in.Redirect
		found.Decision = ""
		texts := []*string{&found.Node, &found.Domain, &found.Target, &found.Source, &found.File, &found.Format, &found.Base, &found.Error}
		for _, text := range texts {
			*text = api.CleanText(*text, api.TextLengthMax)
		}
		r.Redirect = &found
	} else if have.Redirect != nil {
		r.RedirectEndedBy = in.VM
		r.RedirectEndedIn = tx.Index
	}
	return Replicas.put(tx, r), nil
}).forAgents().from(Version6)

// RedirectDecision is the body of vm.decide_redirect.
type RedirectDecision struct {
	VM      string `json:"vm"` // key
	Disk    string `json:"disk"`
	Discard bool   `json:"discard,omitzero"`
}

// DecideRedirect has the node of a stopped VM merge the redirected writes of a disk, or give them up.
var DecideRedirect = effect("vm.decide_redirect", func(tx *Tx, in RedirectDecision) *api.Error {
	vm := VMs.Get(tx, in.VM)
	if vm == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, in.VM)
	}
	var stored *api.Replica
	if i := slices.IndexFunc(vm.Disks, func(d api.Disk) bool { return d.Name == in.Disk }); i >= 0 && diskVolumes(tx, vm)[i] != nil {
		stored = madeReplica(tx, diskVolumes(tx, vm)[i])
	}
	if stored == nil || stored.Redirect == nil {
		return api.Errorf(api.CodeNotFound, "has no disk %q with redirected writes", in.Disk).On(api.KindVM, in.VM).
			Do("see: debvisor health vm/%s", vm.Name)
	}
	if Instances.Get(tx, vm.ID).Executing() {
		return vmConflict(vm, "is still running").Do("shut it down first: debvisor vm stop %s", vm.Name)
	}
	r := *stored
	r.Redirect = new(*r.Redirect)
	r.Redirect.Error = ""
	r.Redirect.Decision = api.RedirectMerge
	if in.Discard {
		r.Redirect.Decision = api.RedirectDiscard
	}
	Replicas.put(tx, r)
	return nil
}).forUsers().from(Version6)
