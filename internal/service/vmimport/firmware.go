package vmimport

import (
	"cmp"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// FirmwarePath is the route that gives the UEFI variables and TPM state of a VM.
const FirmwarePath = "/v1/vms/{name}/firmware-state"

func firmwareRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: FirmwarePath, Answer: api.FirmwareState{},
		Right:       authz.Right{Verb: authz.Update, Kind: api.KindVM, Scope: authz.ScopeTenant},
		Summary:     "Get the UEFI variables and TPM state of a VM",
		Description: "The TPM state unlocks the guest's encrypted disks, so the request is audited."},
		func(r service.Request, in *exportInput) error {
			view, vm, err := exportedVM(r, in.Name)
			if err != nil {
				return err
			}
			state, err := exportFirmware(r, view, vm, in.Snapshot)
			if err != nil {
				return err
			}
			return r.Answer(cmp.Or(state, &api.FirmwareState{}))
		})
}

func mayExportFirmware(r service.Request, vm *api.VM) error {
	if vm.HostState() == "" || r.Decide(authz.Update, api.KindVM, &vm.Meta).Allowed {
		return nil
	}
	return api.Errorf(api.CodeForbidden, "has UEFI variables or TPM state, so an export needs the permission to update it").
		On(api.KindVM, api.Key(vm.Tenant, vm.Name)).Do("ask an administrator")
}

// exportFirmware asks the node of a VM for its firmware state; nil: it has neither UEFI nor a TPM. snapshot may be empty.
func exportFirmware(r service.Request, view *fsm.View, vm *api.VM, snapshot string) (*api.FirmwareState, error) {
	if vm.HostState() == "" {
		return nil, nil
	}
	var snapshotID string
	if snapshot != "" {
		key := api.Key(vm.Tenant, api.SnapshotName(vm.Name, snapshot))
		s := fsm.Snapshots.Get(view, key)
		if s == nil {
			return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSnapshot, key)
		}
		snapshotID = s.ID
	}
	i := cmp.Or(fsm.Instances.Get(view, vm.ID), &api.Instance{})
	if i.Owner == "" && !vm.HasBooted(i) && fsm.FirmwareCopies.Get(view, fsm.FirmwareKey(vm)) == nil {
		return &api.FirmwareState{}, nil
	}
	backend, ok := service.Backend[Backend](r)
	if i.Owner == "" || !ok {
		return nil, api.Errorf(api.CodeConflict, "is on no node that could read its UEFI variables and TPM state").
			On(api.KindVM, api.Key(vm.Tenant, vm.Name)).Do("[[see: %s]]", cmdline.New("why vm/%s", vm.Name).For(vm))
	}
	r.Audit("exported the UEFI variables and TPM state")
	state, err := backend.ExportFirmware(r.Context(), i.Owner, vm.ID, snapshotID)
	return &state, err
}

// importFirmware gives the VM of an export its UEFI variables and TPM state.
func importFirmware(source *vmsource.Source, state *api.FirmwareState) {
	const item = "firmware state"
	switch {
	case source.VM.HostState() == "":
	case state == nil:
		source.Note(vmsource.Dropped, item, "this export of an earlier release has no UEFI variables or TPM state, so the VM gets new ones; "+
			"export the VM again, or have the guest's recovery key ready")
	case len(state.UEFI)+len(state.TPM) == 0:
	case len(source.VM.Disks) == 0: // the node that receives the disks stores it
		source.Note(vmsource.Dropped, item, "is imported only together with a disk")
	default:
		source.ExportedFirmware = *state
		source.Note(vmsource.Kept, item, "UEFI variables and TPM state, as far as the guest had stored any")
	}
}
