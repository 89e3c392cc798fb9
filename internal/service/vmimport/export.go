package vmimport

import (
	"cmp"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmexport"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource/remote"
)

// ExportStatus says what the export of a VM still needs.
type ExportStatus struct {
	Missing  []api.TemplateArgs `json:"missing,omitzero" doc:"images to create with POST /v1/vms/{name}/template"`
	Manifest *remote.Export     `json:"manifest,omitzero" doc:"content of manifest.json, once no image is missing"`
}

type exportInput struct {
	Name     string `path:"name" maxLength:"63" doc:"name of the VM"`
	Tenant   string `query:"tenant" maxLength:"63" doc:"tenant of the VM; default: default"`
	Snapshot string `query:"snapshot" maxLength:"63" doc:"snapshot to export; default: the current disks"`
}

func exportRoute() service.Route {
	return service.Handle(service.Route{Method: http.MethodGet, Path: "/v1/vms/{name}/export-manifest", Answer: ExportStatus{},
		Right:       authz.Right{Verb: authz.Read, Kind: api.KindVM, Scope: authz.ScopeTenant},
		Summary:     "Get the manifest for an export of a VM",
		Description: "Create the missing images, download all images of the manifest, and then delete those that you created."}, export)
}

func exportedVM(r service.Request, name string) (*fsm.View, *api.VM, error) {
	view, err := r.Read()
	if err != nil {
		return nil, nil, err
	}
	key := api.Key(r.Tenant(), name)
	vm := fsm.VMs.Get(view, key)
	if vm == nil || !r.Sees(api.KindVM, key) {
		return nil, nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindVM, key)
	}
	return view, vm, nil
}

func export(r service.Request, in *exportInput) error {
	view, vm, err := exportedVM(r, in.Name)
	if err != nil {
		return err
	}
	if err := mayExportFirmware(r, vm); err != nil { // before the disks are copied
		return err
	}
	var status ExportStatus
	manifest := &remote.Export{Version: vmexport.Version, VM: vmexport.Portable(vm), Images: []remote.ExportedFile{}}
	manifest.Hardware = vmexport.PortableHardware(vm, fsm.Instances.Get(view, vm.ID))
	manifest.NeverBooted = vmexport.NeverBooted(vm, fsm.Instances.Get(view, vm.ID))
	var images []string
	for i := range vm.Disks {
		template := vmexport.Template(vm, vm.Disks[i].Name, in.Snapshot)
		manifest.VM.Disks[i] = vmexport.PortableDisk(&vm.Disks[i], template.Image)
		if fsm.Images.Get(view, api.Key(vm.Tenant, template.Image)) == nil {
			status.Missing = append(status.Missing, template)
		} else {
			images = append(images, template.Image)
		}
	}
	for _, name := range append(images, vmexport.BootImages(vm)...) {
		file, err := exportedFile(r, view, name)
		if err != nil {
			return err
		}
		manifest.Images = append(manifest.Images, file)
	}
	if len(status.Missing) == 0 {
		status.Manifest = manifest
		if manifest.Firmware, err = exportFirmware(r, view, vm, in.Snapshot); err != nil {
			return err
		}
	}
	return r.Answer(status)
}

// exportedFile describes an image under the file name that its download has.
func exportedFile(r service.Request, view *fsm.View, name string) (remote.ExportedFile, error) {
	var none remote.ExportedFile
	key := api.Key(r.Tenant(), name)
	image := fsm.ImageFor(view, r.Tenant(), name)
	if image == nil || !r.Decide(authz.Read, api.KindImage, &api.Meta{Tenant: r.Tenant(), Name: name, Labels: image.Labels}).Allowed {
		return none, api.Errorf(api.CodeNotFound, "does not exist, or you may not read it").On(api.KindImage, key)
	}
	for replica := range fsm.Replicas.By(view, "of_id", image.ID) {
		if replica.State == api.ReplicaReady {
			return remote.ExportedFile{Name: name, File: name + "." + image.Format, Format: image.Format, SHA256: image.SHA256,
				SizeBytes: cmp.Or(image.SizeBytes, replica.FileBytes)}, nil
		}
	}
	return none, api.Errorf(api.CodeConflict, "is not stored on any node").On(api.KindImage, key).Do("upload it, or remove it from the VM")
}
