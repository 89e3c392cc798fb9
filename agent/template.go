package agent

import (
	"context"
	"encoding/json"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/sparse"
	"github.com/debvisor/debvisor/plugins"
)

// templateSpace is the namespace of the IDs of images that tasks make (RFC
// 9562, version 5): the same task makes the same image, however often it is
// begun.
func templateSpace() uuid.UUID { return uuid.MustParse("6d4c9fa2-5a0f-4f0e-9c5e-6f8f4a6d3b11") }

// ofMoment reports whether the task makes an image of a snapshot: then the
// guest need not stand still, and the task has a job of its own.
func ofMoment(t *api.Task) bool {
	var args api.TemplateArgs
	return t.Verb == api.TaskTemplate && json.Unmarshal(t.Args, &args) == nil && args.Snapshot != ""
}

// makeTemplate carries out vm.template. Without a snapshot it runs in the VM's
// job if the VM has a node, so the guest is not started meanwhile.
func (a *Agent) makeTemplate(ctx context.Context, o *operation) error {
	var args api.TemplateArgs
	if err := o.args(&args); err != nil {
		return err
	}
	vm := fsm.VMs.Get(o.view, o.task.Object)
	if vm == nil {
		return api.Errorf(api.CodeNotFound, "no longer exists").On(api.KindVM, o.task.Object)
	}
	switch {
	case args.Snapshot != "":
	case vm.On():
		return api.Errorf(api.CodeConflict, "was started in the meantime").On(api.KindVM, o.task.Object).Do("stop the VM and retry")
	case o.sight != nil && o.executing():
		return api.Errorf(api.CodeUnavailable, "is still shutting down").On(api.KindVM, o.task.Object)
	}
	disk, ok := vm.Disk(args.Disk)
	volume := fsm.Volumes.Get(o.view, api.Key(vm.Tenant, disk.Volume))
	if !ok || volume == nil {
		return api.Invalid("disk", "the VM no longer has disk %q", args.Disk).On(api.KindVM, o.task.Object)
	}
	if err := checkReleased(ctx, a, vm.ID, volume.ID); err != nil {
		return err
	}
	if err := checkVolumeCurrent(ctx, a, volume); err != nil {
		return err
	}
	of := plugins.VolumeAt{ID: volume.ID}
	if args.Snapshot != "" {
		s := fsm.Snapshots.Get(o.view, api.Key(vm.Tenant, api.SnapshotName(vm.Name, args.Snapshot)))
		if s == nil {
			return api.Errorf(api.CodeNotFound, "snapshot %s no longer exists", args.Snapshot).On(api.KindVM, o.task.Object)
		}
		of.Moment = s.ID
	}
	return a.imageOf(ctx, o, volume, disk.Name, of)
}

// imageOf makes the image and enters it.
func (a *Agent) imageOf(ctx context.Context, o *operation, volume *api.Volume, disk string, of plugins.VolumeAt) error {
	stored, err := findAttached(ctx, a, o.view, volume)
	if err != nil {
		return err
	}
	into := volume.Pool
	if p := fsm.Pools.Get(o.view, into); p == nil || !p.Files() { // what is no file becomes one in the pool that keeps those of images
		into = fsm.DefaultPool
		of.In = &stored
	}
	_, pool, err := a.imagePool(o.view, into, volume.Tenant)
	if err != nil {
		return err
	}
	maker := a.config.Templates[a.driver(o.view, into)]
	if maker == nil {
		return api.Errorf(api.CodeConflict, "cannot create images from its volumes").On(api.KindPool, into)
	}
	o.step(ctx, 1, "copying disk "+disk)
	id := uuid.NewSHA1(templateSpace(), []byte(o.task.Name)).String()
	var made plugins.MadeImage
	a.apart(func() {
		var variables []fsm.Sealed
		if variables, err = a.firmwareForTemplate(ctx, o.view, volume, id, of.Moment); err != nil {
			return
		}
		tell, end := beginPercent(ctx, "copying disk "+disk, stored)
		defer end()
		owner := a.config.Transfers[a.driver(o.view, volume.Pool)]
		made, err = sparse.MakeImage(ctx, owner, maker, pool, of, id, func(percent int) {
			o.copied.Store(true)
			tell(percent)
		})
		if err == nil {
			err = a.enterImage(ctx, o, into, made, variables)
		}
	})
	return err
}

// enterImage puts the image into the catalogue, which ends the task. The file
// of one that was refused goes; where the outcome is not known it stays, since
// the entry may yet be carried out.
func (a *Agent) enterImage(ctx context.Context, o *operation, pool string, made plugins.MadeImage, variables []fsm.Sealed) error {
	_, err := a.propose(ctx, fsm.MakeImage.Entry(fsm.ImageMake{
		Task: o.task.Name, Node: o.task.Node, Epoch: o.task.Epoch, Attempt: o.task.Attempt, ID: made.ID, Pool: pool, Format: made.Source.Format,
		SHA256: made.SHA256, FileBytes: made.FileBytes, SizeBytes: made.SizeBytes, UsedBytes: made.UsedBytes, Variables: variables,
	}))
	if err != nil && !undecided(err) && ctx.Err() == nil {
		a.dropTemplate(ctx, o, pool, made.ID)
	}
	return err
}

// dropTemplate removes the file of an image that will not be.
func (a *Agent) dropTemplate(ctx context.Context, o *operation, pool, id string) {
	storage, spec, err := a.pool(a.view(), pool)
	for range fsm.Images.By(a.view(), "id_of", id) {
		return
	}
	if err == nil {
		within, cancel := context.WithTimeout(ctx, actTimeout)
		defer cancel()
		err = storage.DeleteImage(within, spec, id)
	}
	if err != nil {
		a.log.Warn("cannot remove the file of an aborted template", "task", o.task.Name, "image", id, "error", err)
	}
}
