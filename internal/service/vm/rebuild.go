package vm

import (
	"cmp"
	"net/http"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

func rebuildRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodPost, Path: "/v1/vms/{name}/rebuild", Change: true,
		Body: api.RebuildArgs{}, Answer: api.VM{}, Right: service.InTenant(authz.Revert, api.KindVM),
		Summary: "Replace the boot disk of a VM with one from an image",
		Description: "A running guest is shut down, and force stopped after its timeout. The former disk goes to the trash, and a revert " +
			"brings it back. Also requires the permission to update the VM."}, serveRebuild)
}

func serveRebuild(r service.Request, in *service.VMChange) error {
	var args api.RebuildArgs
	if err := r.Decode(&args); err != nil {
		return err
	}
	if err := r.RequireAlso(authz.Update, api.KindVM, in.Name); err != nil {
		return err
	}
	view, err := r.Read()
	if err != nil {
		return err
	}
	key := api.Key(r.Tenant(), in.Name)
	have := fsm.VMs.Get(view, key)
	if have == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	vm, err := rebuilt(view, have, args)
	if err != nil {
		return api.AsError(err).OnMissing(api.KindVM, key)
	}
	asked := *vm // as a new disk, so that its image is checked
	asked.Disks = slices.Clone(vm.Disks)
	asked.BootDisk().Volume = ""
	if err := r.AdmitRestored(&asked); err != nil {
		return err
	}
	if have.On() {
		if err := r.RequireAlso(authz.Restart, api.KindVM, in.Name); err != nil {
			return err
		}
		r.Note(plannote.Info("rebuild", "vm %s is shut down, and force stopped after its timeout; it then boots the new disk", key).
			On(api.KindVM, key))
	}
	r.Note(plannote.Info("rebuild", "to put the former disk back, stop the VM and [[run: %s|undo this change]]",
		cmdline.New("revert vm/%s --to %d", have.Name, have.Modified).For(have)).On(api.KindVM, key))
	return r.Change(in.WriteOptions, fsm.RebuildVM.Entry(*vm), r.AnswerStored(api.KindVM, key))
}

// rebuilt is the definition of a VM after a rebuild.
func rebuilt(view *fsm.View, have *api.VM, args api.RebuildArgs) (*api.VM, error) {
	if err := api.CheckName("image", args.Image); err != nil {
		return nil, err
	}
	if have.BootDisk() == nil {
		return nil, api.Errorf(api.CodeConflict, "has no boot disk to replace").Do("attach a disk from the image instead")
	}
	image := fsm.ImageFor(view, have.Tenant, args.Image)
	vm := have.Rebuilt(args.Image, cmp.Or(image, &api.Image{}).Boot)
	d := vm.BootDisk()
	size := fsm.BilledBytes(view, fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)))
	if image != nil {
		size = max(size, fsm.ImageDiskBytes(view, image))
	}
	d.SizeBytes = cmp.Or(args.SizeBytes, size)
	input.Normalize(vm)
	return vm, vm.Validate()
}

func rebuilds(_ *fsm.View, o fsm.Operation) bool { return o.Op == fsm.RebuildVM.Op() }

// rebuildLosses covers the disks that stay, because the first boot may have been written to format them.
func rebuildLosses(_ service.Caller, plan *service.Plan) (notes []api.Note) {
	for _, o := range plan.Operations {
		if !rebuilds(nil, o) {
			continue
		}
		vm := service.BodyOf[api.VM](o)
		var others []string
		for _, d := range vm.Disks {
			if d.Name != vm.BootDisk().Name && !d.ReadOnly {
				others = append(others, d.Name)
			}
		}
		seed := cmp.Or(vm.CloudInit, &api.CloudInit{})
		if len(others) > 0 && (seed.UserData != "" || seed.UserDataSecret != "" || seed.UnattendSecret != "" || len(seed.Commands) > 0) {
			notes = append(notes, plannote.Loss("vm %s runs the commands of its first boot again, which may format or overwrite these disks: %s",
				vm.Name, service.FirstOf(others)).On(api.KindVM, api.Key(vm.Tenant, vm.Name)))
		}
	}
	return notes
}
