package adoption

import (
	"encoding/json"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

type notes struct {
	*service.Plan
	vms []string // keys of the VMs that the notes are about
}

const noteCode = "disk_adoption"

func (n notes) add(format string, args ...any) {
	n.Add(plannote.Info(noteCode, format, args...).On(api.KindVM, n.vms...))
}

func (n notes) warn(format string, args ...any) {
	n.Add(plannote.Warning(noteCode, format, args...).On(api.KindVM, n.vms...))
}

func planNotes(_ service.Caller, plan *service.Plan) error {
	for _, o := range plan.Operations {
		switch o.Op {
		case fsm.ConfirmRestore.Op():
			notes{Plan: plan}.confirmation()
		case fsm.WaiveFirmware.Op():
			notes{Plan: plan}.warn("the VM starts with the newest UEFI variables and TPM state that can be read now; " +
				"if it had newer ones, its guest may ask for a recovery key")
		case fsm.AdoptDisks.Op():
			var in fsm.DiskAdoption
			if err := json.Unmarshal(o.Body, &in); err != nil {
				return err
			}
			notes{Plan: plan}.adoption(in)
		case fsm.AdoptVolume.Op(), fsm.DiscardVolume.Op():
			var in fsm.UnknownChoice
			if err := json.Unmarshal(o.Body, &in); err != nil {
				return err
			}
			found, err := in.Find(plan.Before)
			if err != nil {
				return err
			}
			notes{Plan: plan}.volume(found, o.Op == fsm.DiscardVolume.Op())
		}
	}
	return nil
}

func (n notes) adoption(in fsm.DiskAdoption) {
	record := fsm.OpenRecord(n.Before, in.Record)
	if record == nil {
		return
	}
	if in.KeepRestored {
		n.warn("vm %s does not get the disks that it had at %s; they stay in their pools[[, see: %s]]", record.Definition.VM.Name,
			service.TimeText(record.Time), cmdline.New("vm copies --unowned"))
		return
	}
	if record.Inferred {
		n.warn("node %s ran release 1.0.0, so the volumes are matched to the disks by their order; check them in the guest", record.Owner)
	}
	vm := fsm.RecordedVM(n.After, record)
	n.vms = []string{api.Key(vm.Tenant, vm.Name)}
	if had := fsm.RecordedVM(n.Before, record); had != nil {
		n.outdated(had, record)
	} else {
		n.add("vm %s is brought back as it was defined at %s", vm.Name, service.TimeText(record.Time))
		_, omitted := fsm.PreviewDiskAdoption(n.Before, record, api.AdoptDisksArgs{Name: vm.Name})
		for _, note := range omitted {
			note.Code = noteCode
			n.Add(note.On(api.KindVM, n.vms...))
		}
	}
	for i, v := range record.Definition.Volumes {
		for stored := range fsm.Replicas.By(n.After, "of_id", v.ID) {
			n.add("disk %s is volume %s in pool %s on node %s", vm.Disks[i].Name, v.ID, stored.Pool, stored.Node)
			if stored.State == api.ReplicaLost {
				n.warn("the VM cannot start until node %s has reported that volume", stored.Node)
			}
		}
	}
}

// outdated names what a VM leaves behind.
func (n notes) outdated(vm *api.VM, record *api.VMRecord) {
	left := func(id string) bool { return record.Nodes[id] == "" }
	for _, d := range vm.Disks {
		for v := range fsm.Volumes.By(n.After, "id_of", fsm.Volumes.Get(n.Before, api.Key(vm.Tenant, d.Volume)).ID) {
			if left(v.ID) {
				n.add("the outdated disk %s is kept as volume %s", d.Name, v.Name)
			}
		}
	}
	if vm.ModifiedAt.After(record.Time) {
		n.warn("if vm %s has run since the cluster was restored, those writes are only on its outdated disks", vm.Name)
	}

}

func (n notes) volume(found api.UnknownVolume, discarded bool) {
	n.add("volume %s is in pool %s on node %s: %s", found.ID, found.Pool, found.Node, describe(n.Before, found))
	if found.Record.Time.IsZero() {
		n.warn("its node has no record of it; make sure that it is complete, and that no other cluster uses it")
	} else if fsm.Pools.Get(n.Before, found.Pool).SeenByAll() { // its record may come from the pool
		n.warn("it is in a shared pool; make sure that no other cluster uses it")
	}
	trashed := len(slices.Collect(fsm.Trash.By(n.After, "of_id", found.ID))) > 0
	switch {
	case discarded && trashed && !fsm.Superseded(n.Before, found):
		n.add("it goes to the trash")
	case discarded:
		n.warn("it is deleted permanently")
	default:
		for v := range fsm.Volumes.By(n.After, "id_of", found.ID) {
			n.add("it becomes volume %s", api.Key(v.Tenant, v.Name))
			n.possibleUsers(found, v.Tenant)
		}
		if found.Record.Unreliable {
			n.warn("it was a standby or was still being filled, so it may be incomplete")
		}
	}
}

// possibleUsers warns that an adoption ends the report of a volume, although a VM may need it.
func (n notes) possibleUsers(found api.UnknownVolume, tenant string) {
	for _, key := range formerUsers(n.Before)(found) {
		n.vms = []string{key}
		if owner, _ := api.SplitKey(key); owner != tenant {
			n.warn("it may be a newer disk of vm %s, which can use it only if you adopt it into tenant %s", key, owner)
		} else {
			n.warn("it may be a newer disk of vm %s, or that of any other VM; that VM keeps its present disk until you replace it", key)
		}
	}
}
