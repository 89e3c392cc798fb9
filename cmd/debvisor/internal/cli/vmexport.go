package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/client/hiddenvalue"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmexport"
)

// The files of an exported VM, beside its disks.
const (
	exportManifest = "manifest.json" // written last: with it the export is complete
	exportHCL      = "vm.hcl"        // the definition for people
	exportVersion  = vmexport.Version
)

// exported is the manifest of an exported VM.
type exported struct {
	Version int            `json:"version"`
	VM      api.VM         `json:"vm"`     // its disks name images
	Images  []exportedFile `json:"images"` // that it needs

	Hardware *api.GuestHardware `json:"hardware,omitzero"`

	NeverBooted bool               `json:"never_booted,omitzero"`
	Firmware    *api.FirmwareState `json:"firmware,omitzero"`
}

// exportedFile is one image of an exported VM.
type exportedFile struct {
	Name      string `json:"name"` // of the image
	File      string `json:"file"` // in the directory
	Format    string `json:"format"`
	SHA256    string `json:"sha256"`
	SizeBytes int64  `json:"size_bytes"` // of the file
}

func exportVMCommand(a *app) *cobra.Command {
	var dir, snapshot string
	cmd := &cobra.Command{
		Use: "export NAME --out DIR", Short: "Export a VM and its disks to a directory",
		Long: `Exports a VM's definition, disks, boot images, UEFI variables and TPM state to a
directory. Keep it private: the TPM state unlocks the guest's encrypted disks.
Use "debvisor vm import" to import it into any cluster. The disks of a running
VM are copied from --snapshot or from a temporary snapshot. If the VM is stopped
or --snapshot is given, running the command again resumes an interrupted export.`,
		Example: "  debvisor vm export web --out web.export",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clientWith(uploadTimeout)
			if err != nil {
				return err
			}
			vm, _, err := client.Resource[api.VM](c, api.KindVM).Get(cmd.Context(), a.tenantName(), args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			e := &exporting{a: a, c: c, vm: vm, dir: dir, snapshot: snapshot}
			if err := e.run(cmd.Context()); err != nil {
				return err
			}
			e.out.Firmware = nil // a secret, which only the file gets
			return a.result(e.out, "vm %s was exported to %s", clean(vm.Name), dir)
		},
	}
	momentFlag(cmd, &snapshot)
	cmd.Flags().StringVar(&dir, "to", "", "directory to export to; created if missing")
	requiredOutForFlag(cmd, "to")
	_ = cmd.MarkFlagDirname("to")
	return cmd
}

// exporting is one VM on its way into a directory.
type exporting struct {
	a        *app
	c        *client.Client
	vm       *api.VM
	dir      string
	snapshot string  // of the VM, that was named
	at       *moment // at which all disks are copied
	out      exported
}

func (e *exporting) run(ctx context.Context) error {
	if _, err := os.Lstat(filepath.Join(e.dir, exportManifest)); !errors.Is(err, os.ErrNotExist) {
		return api.Invalid("to", "%s already contains an export", e.dir).Do("choose another directory")
	}
	if hiddenvalue.In(api.KindVM, e.vm) {
		return api.Errorf(api.CodeForbidden, "has user-data or other confidential values, so an export needs the permission to update it").
			On(api.KindVM, api.Key(e.vm.Tenant, e.vm.Name)).Do("ask an administrator")
	}
	if err := os.MkdirAll(e.dir, 0o700); err != nil {
		return fmt.Errorf("create directory: %w", err)
	}
	var err error
	if e.at, err = e.a.takeMoment(ctx, e.c, e.vm, e.snapshot); err != nil {
		return err
	}
	defer e.at.drop(ctx, e.a, e.c)
	instance, _, err := client.Resource[api.Instance](e.c, api.KindInstance).Get(ctx, "", e.vm.ID, client.ReadOptions{})
	if err != nil && api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	e.out = exported{Version: exportVersion, VM: vmexport.Portable(e.vm), Hardware: vmexport.PortableHardware(e.vm, instance)}
	e.out.NeverBooted = vmexport.NeverBooted(e.vm, instance)
	if err := e.firmware(ctx); err != nil {
		return err
	}
	for i := range e.out.VM.Disks {
		if err := e.disk(ctx, &e.out.VM.Disks[i]); err != nil {
			return fmt.Errorf("disk %s: %w", e.out.VM.Disks[i].Name, err)
		}
	}
	for _, name := range vmexport.BootImages(&e.out.VM) {
		image, err := exportableImage(ctx, e.c, e.vm.Tenant, name)
		if err == nil {
			err = e.file(ctx, image, image.Name)
		}
		if err != nil {
			return fmt.Errorf("image %s: %w", name, err)
		}
	}
	text, err := e.out.hcl()
	if err != nil {
		return err
	}
	raw, err := json.MarshalIndent(e.out, "", "  ")
	if err != nil {
		return fmt.Errorf("encode manifest: %w", err)
	}
	if err := os.WriteFile(filepath.Join(e.dir, exportHCL), text, 0o600); err != nil {
		return fmt.Errorf("write definition: %w", err)
	}
	path := filepath.Join(e.dir, exportManifest)
	if err := os.WriteFile(path+partSuffix, append(raw, '\n'), 0o600); err != nil { // cloud-init may hold what others should not read
		return fmt.Errorf("write manifest: %w", err)
	}
	return os.Rename(path+partSuffix, path)
}

// firmware reads the UEFI variables and the TPM state, if the VM has either.
func (e *exporting) firmware(ctx context.Context) error {
	if e.vm.HostState() == "" {
		return nil
	}
	e.out.Firmware = &api.FirmwareState{}
	query := url.Values{"tenant": {e.vm.Tenant}}
	if e.at.snapshot != "" {
		query.Set("snapshot", e.at.snapshot)
	}
	if _, err := e.c.Call(ctx, http.MethodGet, "/v1/vms/"+e.vm.Name+"/firmware-state", query, nil, e.out.Firmware); err != nil {
		return fmt.Errorf("read the UEFI variables and TPM state: %w", err)
	}
	return nil
}

const exportHCLHead = `# This file declares a new VM whose disks start from the exported files.
# Do not apply it to the original VM or to an imported one.

`

// hcl declares the VM and the images that it names.
func (e *exported) hcl() ([]byte, error) {
	vm := e.VM
	vm.SkipFirstBoot(nil, !e.NeverBooted) // the new VM gets its own instance-id
	text, err := spec.Format(api.KindVM, &vm)
	if err != nil {
		return nil, err
	}
	text = append([]byte(exportHCLHead), text...)
	for _, f := range e.Images {
		image := &api.Image{Meta: api.Meta{Name: f.Name}, Format: f.Format, SHA256: f.SHA256, SizeBytes: f.SizeBytes}
		block, err := spec.Format(api.KindImage, image)
		if err != nil {
			return nil, err
		}
		text = fmt.Appendf(text, "\n# The content is in %s.\n%s", f.File, block)
	}
	return text, nil
}

// disk makes an image of the disk, downloads it and deletes it again. The image
// goes by the disk and the VM's revision, so that a repeated export finds it.
func (e *exporting) disk(ctx context.Context, disk *api.Disk) error {
	images := client.Resource[api.Image](e.c, api.KindImage)
	template := vmexport.Template(e.vm, disk.Name, e.at.snapshot)
	name := template.Image
	image, _, err := images.Get(ctx, e.vm.Tenant, name, client.ReadOptions{})
	if api.CodeOf(err) == api.CodeNotFound {
		var task *api.Task
		task, err = e.c.TemplateVM(ctx, e.vm.Tenant, e.vm.Name, template)
		if err == nil {
			_, err = e.a.waitTask(ctx, e.c, task.Name)
		}
		if err == nil {
			image, _, err = images.Get(ctx, e.vm.Tenant, name, client.ReadOptions{})
		}
	}
	if err != nil {
		return err
	}
	base := importedName(e.vm.Name, disk.Name)
	if err := e.file(ctx, image, base); err != nil {
		return err
	}
	*disk = vmexport.PortableDisk(disk, base)
	return images.Delete(ctx, image.Tenant, image.Name, image.Modified)
}

// importedName is the image that an imported disk starts from.
func importedName(vm, disk string) string {
	name := vm + "-" + disk
	if len(name) > api.NameLengthMax {
		sum := sha256.Sum256([]byte(name))
		name = name[:api.NameLengthMax-9] + "-" + hex.EncodeToString(sum[:4])
	}
	return name
}

// file downloads an image under its new name, unless that was done before.
func (e *exporting) file(ctx context.Context, image *api.Image, name string) error {
	entry := exportedFile{Name: name, File: name + "." + image.Format, Format: image.Format, SHA256: image.SHA256, SizeBytes: image.SizeBytes}
	path := filepath.Join(e.dir, entry.File)
	if info, err := os.Lstat(path); err == nil && info.Mode().IsRegular() {
		if err := os.Rename(path, path+partSuffix); err != nil { // is verified again
			return err
		}
	}
	if err := e.a.receiveImage(ctx, e.c, image, path); err != nil {
		return err
	}
	info, err := os.Stat(path)
	if err != nil {
		return fmt.Errorf("read the downloaded file: %w", err)
	}
	entry.SizeBytes = info.Size()
	e.out.Images = append(e.out.Images, entry)
	return nil
}
