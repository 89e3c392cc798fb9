package httpd

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/dependents"
)

// revert makes an object what it was: by a put, by creating it again, or by
// deleting it.
func (x *exchange) revert(in *revertInput) error {
	var body revertBody
	if err := x.decode(&body); err != nil {
		return err
	}
	res, key := x.past(&in.PastInput)
	k := res.kind()
	if err := body.check(k, key); err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	past, err := x.rowAt(res, view, key, body.To)
	if err != nil {
		return err
	}
	now, head := res.row(view, key), res.head(view, key)
	var entry fsm.Entry
	switch {
	case past == nil && now == nil:
		return api.Errorf(api.CodeNotFound, "does not exist and did not exist at index %d", body.To).On(k.Name, key)
	case k.Name == api.KindSecret:
		if entry, err = x.secretRevert(view, key, past); err != nil {
			return err
		}
	case past == nil:
		if err := x.allowed(authz.Delete, k.Name, x.tenant, in.Name); err != nil {
			return err
		}
		if err := revertCreation(view, k.Name, key, head, body.To); err != nil {
			return err
		}
		entry = res.remove(x.tenant, in.Name, head.Modified)
	default:
		past, notGranted, err := x.admitFormer(view, res, in.Name, past)
		if err != nil {
			return err
		}
		fields, err := Fields(now, past)
		if err != nil {
			return err
		}
		var lost []string
		entry, lost, err = res.restore(view, past, body.To)
		if err != nil {
			return err
		}
		x.notes = revertNotes(k.Name, key, lost)
		withData, ok, err := x.revertData(view, k.Name, past, body.To)
		if err != nil {
			return err
		}
		x.notes = append(x.notes, notGranted...)
		if ok {
			entry = withData
		} else if len(fields) == 0 && !in.Plan {
			return x.answer(http.StatusOK, api.Applied{Index: view.Index(), Lost: plannote.Lines(x.notes)})
		}
		x.reverts = true
	}
	if err := x.unchangedSince(in.IfMatch, res, key, head); err != nil {
		return err
	}
	return x.change(in.Plan, entry, func(out fsm.Outcome) error {
		lost := append(plannote.Lines(x.notes), notRestored(x.s.cfg.Cluster.State().Read(), x.restores)...)
		return x.answer(http.StatusOK, api.Applied{Index: out.Index, Changed: 1, Lost: lost})
	})
}

func (body revertBody) check(k api.Kind, key string) error {
	if !k.UserEdits && k.Name != api.KindSecret {
		return api.Errorf(api.CodeInvalid, "is managed by the cluster and cannot be reverted").On(k.Name, key).Allow("user-editable kinds")
	}
	if body.To == 0 {
		return api.Invalid("to", "is required").Allow("an index; see the object's history")
	}
	return nil
}

// admitFormer checks the former row of an object, and returns it without the settings that the caller may not grant.
func (x *exchange) admitFormer(view *fsm.View, res resourceOf, name string, past json.RawMessage) (json.RawMessage, []api.Note, error) {
	key := res.kind().Key(x.tenant, name)
	exists := res.head(view, key) != nil
	if err := x.mayBringBack(name, exists, past); err != nil {
		return nil, nil, err
	}
	if err := x.checkFormer(res, key, past, exists); err != nil || res.kind().Name != api.KindVM {
		return past, nil, err
	}
	var vm api.VM
	if err := json.Unmarshal(past, &vm); err != nil {
		return nil, nil, err
	}
	current := fsm.VMs.Get(view, key)
	notes := service.LimitGrants(caller{x}, view, current, &vm, cmp.Or(current, &vm).ID)
	if len(notes) == 0 {
		return past, nil, nil
	}
	limited, err := json.Marshal(&vm)
	return limited, notes, err
}

// mayBringBack asks for the right to give an object the labels that it had, or to make it
// anew with them.
func (x *exchange) mayBringBack(name string, there bool, past json.RawMessage) error {
	var was api.Meta
	if err := json.Unmarshal(past, &was); err != nil {
		return err
	}
	verb := authz.Update
	if !there {
		verb = authz.Create
	}
	return x.mayDo(verb, name, &draft{makes: !there, labels: was.Labels})
}

// unchangedSince refuses to undo more than the change that If-Match names. The
// journal knows when an object was deleted that is there no more.
func (x *exchange) unchangedSince(ifMatch string, res resourceOf, key string, head *api.Meta) error {
	if ifMatch == "" {
		return nil
	}
	revision, any, err := ParseRevision("If-Match", ifMatch)
	if err != nil || any {
		return err
	}
	last := uint64(0)
	if head != nil {
		last = head.Modified
	} else if records, err := x.s.cfg.Journal.History(x.ctx(), res.kind().Name, key, 0, 1); err != nil {
		return err
	} else if len(records) > 0 {
		last = records[0].Index
	}
	if last == revision {
		return nil
	}
	return api.Errorf(api.CodeConflict, "refers to the change at index %d, but the object has changed since", revision).
		On(res.kind().Name, key).At("If-Match").
		Allow("%s, the index of its last change", etag(last)).Do("check its history; omit If-Match to undo all later changes too")
}

// revertCreation refuses to delete an object that did exist at the index, under another name or in the trash.
func revertCreation(view *fsm.View, kind, key string, head *api.Meta, to uint64) error {
	if head.Created <= to {
		return api.Errorf(api.CodeConflict, "had another name at index %d, or was in the trash", to).On(kind, key).
			Do("rename it or delete it instead")
	}
	return revertAdoption(view, kind, key, head.ID)
}

// revertAdoption refuses to undo an adoption by deleting the VM while the guest
// runs that ran before it: that would end the guest instead of giving it back.
func revertAdoption(view *fsm.View, kind, key, id string) error {
	if kind != api.KindVM {
		return nil
	}
	if i := fsm.Instances.Get(view, id); i == nil || !i.Adopting && !i.AsAdopted {
		return nil
	}
	return api.Errorf(api.CodeConflict,
		"was adopted and has not been restarted since; reverting the adoption would delete the VM and stop the running guest").On(kind, key).
		Do("to stop managing it: stop the VM, delete it (its volumes are kept), then define the libvirt domain again with the same files")
}

// restore makes the entry that puts a row of the past in the place of what is
// there now, and tells what of the index to that does not bring back.
func (r *resource[T]) restore(view *fsm.View, past json.RawMessage, to uint64) (entry fsm.Entry, lost []string, err error) {
	v := r.k.New().(T)
	if err := json.Unmarshal(past, v); err != nil {
		return fsm.Entry{}, nil, err
	}
	m := v.Head()
	key := r.k.Key(m.Tenant, m.Name)
	if now := r.head(view, key); now != nil {
		if r.k.Name == api.KindFlag && m.ID != now.ID {
			lost = append(lost, "not restored: the assignment of users to percentages, because the flag was created again; "+
				"to restore it, delete the flag before the revert")
		}
		m.ID, m.Modified = now.ID, now.Modified
	} else {
		m.Modified = 0
		if r.k.Name != api.KindVM && r.k.Name != api.KindFlag { // the ID of a flag assigns users to its percentages
			m.ID = "" // copies of the old one may still be going away under the old ID
		}
	}
	if r.revive != nil {
		lost = append(lost, r.revive(view, v, to)...)
	}
	if now := r.head(view, key); dependents.Loss(r.k.Name) != "" && (now == nil || now.Created > to) {
		lost = append(lost, "not restored: "+dependents.Loss(r.k.Name))
	}
	entry, err = r.table.PutObject(v)
	return entry, lost, err
}

// reviveVM lets the kernel make the volumes anew that went away with the VM or
// with a disk. What was on them is lost.
func reviveVM(view *fsm.View, vm *api.VM, to uint64) (lost []string) {
	disks := append([]api.Disk(nil), vm.Disks...)
	for i := range disks {
		d := &disks[i]
		volume := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume))
		switch {
		case volume == nil && (d.SizeBytes > 0 || d.Image != ""):
			d.Volume = ""
			lost = append(lost, "disk "+d.Name+" is recreated "+madeFrom(d.Image, d.Source)+": its previous data is not restored")
		case volume != nil && volume.Created > to:
			lost = append(lost, fmt.Sprintf("disk %s was recreated after index %d: its earlier data is not restored", d.Name, to))
		}
	}
	vm.Disks = disks
	return lost
}

// reviveVolume tells that a volume comes back without what was on it.
func reviveVolume(view *fsm.View, v *api.Volume, to uint64) []string {
	switch now := fsm.Volumes.Get(view, api.Key(v.Tenant, v.Name)); {
	case now == nil:
		return []string{"the volume is recreated " + madeFrom(v.Image, v.Source) + ": its previous data is not restored"}
	case now.Created > to:
		return []string{fmt.Sprintf("the volume was recreated after index %d: its earlier data is not restored", to)}
	}
	return nil
}

// reviveForward names the VM that the forward had then. Its former name may belong to another VM now, which must not be exposed.
func reviveForward(view *fsm.View, f *api.Forward, _ uint64) []string {
	f.VM = ""
	if vm := fsm.ForwardedVM(view, f); vm != nil {
		f.VM = vm.Name
	}
	return nil
}

// revivePolicy names the VMs that the policy had then, by their present names.
func revivePolicy(view *fsm.View, p *api.BackupPolicy, _ uint64) []string {
	p.VMNames, p.VMIDs = fsm.ResolveVMIDs(view, p.Tenant, p.VMIDs)
	return nil
}

// reviveJob is revivePolicy for a job.
func reviveJob(view *fsm.View, j *api.Job, _ uint64) []string {
	_, ids := j.Work().NamedVMs()
	j.SetNamedVMs(fsm.ResolveVMIDs(view, j.Tenant, ids))
	return nil
}

// reviveImage tells that somebody has to upload an image again.
func reviveImage(view *fsm.View, i *api.Image, _ uint64) []string {
	if i.URL != "" || fsm.Images.Get(view, api.Key(i.Tenant, i.Name)) != nil {
		return nil
	}
	return []string{"the image file is not restored: upload it again with debvisor image upload " + i.Name}
}

func madeFrom(image, source string) string {
	switch {
	case image != "":
		return "from image " + image
	case source != "":
		return "from volume " + source
	}
	return "blank"
}

// revertNotes lists the parts of an object that a revert does not restore.
func revertNotes(kind, key string, lost []string) (notes []api.Note) {
	for _, text := range lost {
		notes = append(notes, plannote.Info("not_revertible", "%s", text).On(kind, key))
	}
	return notes
}
