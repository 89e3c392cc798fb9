package cli

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

// Limits of an exported VM that is read.
const (
	manifestBytesMax = 1 << 20
	importFilesMax   = api.DisksMax + api.CDROMsMax + 2
)

func importVMCommand(a *app) *cobra.Command {
	im := &importing{a: a}
	var foreign foreignFlags
	cmd := &cobra.Command{
		Use: "import PATH", Short: "Import a VM from VMware, VirtualBox, Proxmox VE or an export",
		Long: `Imports a VM from an .ova or .ovf file, from a Proxmox VE configuration file, or
from a directory written by "debvisor vm export". It verifies the files, uploads
the disks, and creates the VM without starting it. --plan lists what is kept,
changed and dropped. A failed import is rolled back. To resume an interrupted
import, run the command again.

Shut a Proxmox VE VM down first. Its disks are found next to the configuration
file, in --disk-dir, or with pvesm if you run the command on its host.`,
		Example: "  debvisor vm import appliance.ova --network 'VM Network=lan' --plan\n" +
			"  debvisor vm import /etc/pve/qemu-server/100.conf\n  debvisor vm import web.export --name web2 --new-macs",
		Args: exactly("PATH"),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if im.c, err = a.clientWith(uploadTimeout); err != nil {
				return err
			}
			if im.pool, err = choosePool(cmd.Context(), im.c, im.pool); err != nil {
				return err
			}
			im.tenant = a.tenantName()
			if info, err := os.Stat(args[0]); err == nil && !info.IsDir() {
				return im.runForeign(cmd.Context(), args[0], &foreign)
			} else if err == nil && slices.ContainsFunc([]string{"network", "disk", "disk-dir"}, cmd.Flags().Changed) {
				return usage(cmd, "--network, --disk and --disk-dir require an OVA, OVF or Proxmox VE configuration file")
			}
			return im.run(cmd.Context(), args[0])
		},
	}
	f := cmd.Flags()
	f.StringVar(&im.name, "name", "", "name of the VM (default: its original name)")
	f.StringVar(&im.pool, "pool", "", "storage pool for the VM's disks (default: the pool labeled default=true, otherwise local)")
	f.BoolVar(&im.newMACs, "new-macs", false, "assign new MAC addresses; use this if the original VM still exists")
	f.StringArrayVar(&foreign.networks, "network", nil, "network for all NICs, or OLD=NEW for those of one port group or bridge, e.g. "+
		"vmbr0.20=lan; none drops the NICs (default: the network with the same bridge or name, else the default network)")
	f.StringArrayVar(&foreign.disks, "disk", nil, "file of a Proxmox VE disk, e.g. scsi0=web.qcow2, or scsi1=none to omit it; may be repeated")
	f.StringVar(&foreign.diskDir, "disk-dir", "", "directory with the disks of a Proxmox VE VM")
	f.BoolVar(&im.plan, "plan", false, "dry run: verify the files and show the objects to create")
	return cmd
}

// importing is one VM on its way out of a directory.
type importing struct {
	a       *app
	c       *client.Client
	tenant  string
	name    string
	pool    string
	newMACs bool
	plan    bool

	root *os.Root
	in   exported
	made []*api.Image // by this command, to be taken back when it fails
}

func (im *importing) run(ctx context.Context, dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }() // it was only read
	im.root = root
	if im.in, err = readExport(root); err != nil {
		return err
	}
	im.settle()
	missing, err := im.missing(ctx)
	if err != nil {
		return err
	}
	if err := im.allowed(ctx); err != nil {
		return err
	}
	if err := im.verify(); err != nil {
		return err
	}
	if im.plan {
		if im.a.structured() {
			return im.a.emit(map[string]any{"images": items(missing), "vm": im.in.VM})
		}
		for _, f := range missing {
			im.a.printf("+ image %s (%s)\n", f.Name, api.FormatSize(f.SizeBytes))
		}
		im.a.printf("+ vm %s, off, with %d disks\n", clean(im.in.VM.Name), len(im.in.VM.Disks))
		return nil
	}
	vm, err := im.make(ctx, missing)
	if err != nil {
		return im.takeBack(ctx, err)
	}
	return im.a.result(vm, "vm %s imported; start it: debvisor vm start %s", clean(vm.Name), clean(vm.Name))
}

// readExport reads and judges the manifest. Nothing in it is believed: names
// are names, files lie in the directory itself, and the VM must be one that a
// user could have written.
func readExport(root *os.Root) (exported, error) {
	var in exported
	f, err := openRegular(root, exportManifest)
	if err != nil {
		return in, err
	}
	defer func() { _ = f.Close() }() // it was only read
	raw, err := io.ReadAll(io.LimitReader(f, manifestBytesMax+1))
	if err != nil {
		return in, fmt.Errorf("read manifest: %w", err)
	}
	if len(raw) > manifestBytesMax {
		return in, api.Invalid(exportManifest, "is larger than %d bytes", manifestBytesMax)
	}
	text, err := api.DecodeUTF8(raw)
	if err != nil {
		return in, api.AsError(err).At(exportManifest)
	}
	d := json.NewDecoder(strings.NewReader(text))
	d.DisallowUnknownFields()
	if err := d.Decode(&in); err != nil || d.More() {
		return in, api.Invalid(exportManifest, "cannot be parsed: %v", err).Do("export the VM again, or use a newer debvisor")
	}
	if in.Version != exportVersion {
		return in, api.Invalid("version", "unsupported value %d", in.Version).Allow("%d", exportVersion)
	}
	return in, in.check()
}

func (in *exported) check() error {
	if len(in.Images) > importFilesMax {
		return api.Invalid("images", "has %d files", len(in.Images)).Allow("at most %d", importFilesMax)
	}
	files, names := map[string]bool{}, map[string]bool{}
	for i, f := range in.Images {
		at := func(field string) string { return fmt.Sprintf("images[%d].%s", i, field) }
		image := api.Image{Meta: api.Meta{Name: f.Name, Tenant: api.DefaultTenant}, Format: f.Format, SHA256: f.SHA256, SizeBytes: f.SizeBytes}
		if err := image.Validate(); err != nil {
			return api.AsError(err).OnMissing(api.KindImage, f.Name)
		}
		if f.File != f.Name+"."+f.Format || !filepath.IsLocal(f.File) || strings.ContainsAny(f.File, `/\`) {
			return api.Invalid(at("file"), "invalid value %q", f.File).Allow("%s.%s", f.Name, f.Format)
		}
		if files[f.File] || names[f.Name] {
			return api.Invalid(at("name"), "%q is listed twice", f.Name)
		}
		files[f.File], names[f.Name] = true, true
	}
	vm := in.VM
	for _, d := range vm.Disks {
		if d.Volume != "" || d.Source != "" || d.Image != "" && !names[d.Image] {
			return api.Invalid("vm.disks", "disk %q does not refer to a file in the export", d.Name).Do("export the VM again")
		}
	}
	if vm.ID != "" || vm.Modified != 0 || vm.On() {
		return api.Invalid("vm", "is not a valid exported VM").Do("export the VM again")
	}
	vm.Tenant = api.DefaultTenant
	if err := vm.Validate(); err != nil {
		return api.AsError(err).OnMissing(api.KindVM, vm.Name)
	}
	return nil
}

// openRegular opens a file of the directory: no link, no device.
func openRegular(root *os.Root, name string) (*os.File, error) {
	info, err := root.Lstat(name)
	if err != nil {
		return nil, fmt.Errorf("open export: %w", err)
	}
	if !info.Mode().IsRegular() {
		return nil, api.Invalid("file", "%s is not a regular file", name)
	}
	f, err := root.Open(name)
	if err != nil {
		return nil, fmt.Errorf("open export: %w", err)
	}
	return f, nil
}

// settle applies the flags to the VM.
func (im *importing) settle() {
	vm := &im.in.VM
	vm.Tenant = im.tenant
	if im.name != "" {
		vm.Name = im.name
	}
	for i := range vm.Disks {
		vm.Disks[i].Pool = im.pool
	}
	if vm.Unmanage(); im.newMACs {
		vm.ForgetIdentity()
	}
}

// missing is the images that the cluster does not have. One that has the name
// with another content is in the way.
func (im *importing) missing(ctx context.Context) ([]exportedFile, error) {
	if _, _, err := client.Resource[api.VM](im.c, api.KindVM).Get(ctx, im.tenant, im.in.VM.Name, client.ReadOptions{}); api.CodeOf(err) != api.CodeNotFound {
		if err != nil {
			return nil, err
		}
		return nil, api.Errorf(api.CodeConflict, "already exists").On(api.KindVM, api.Key(im.tenant, im.in.VM.Name)).
			Do("import it under another name with --name NAME")
	}
	var out []exportedFile
	for _, f := range im.in.Images {
		have, err := getImage(ctx, im.c, im.tenant, f.Name, client.ReadOptions{})
		switch {
		case api.CodeOf(err) == api.CodeNotFound:
			out = append(out, f)
		case err != nil:
			return nil, err
		case have.SHA256 != f.SHA256 || have.Format != f.Format:
			return nil, api.Errorf(api.CodeConflict, "already exists with different content").On(api.KindImage, api.Key(im.tenant, f.Name)).
				Do("delete it, or import into another tenant")
		case len(have.Nodes) == 0:
			out = append(out, f) // an import that was interrupted
		}
	}
	return out, nil
}

// allowed asks for the VM without its disks, whose images the cluster may lack: who may not
// make it hears so before any image is sent.
func (im *importing) allowed(ctx context.Context) error {
	bare := im.in.VM
	bare.Disks = nil
	_, err := client.Resource[api.VM](im.c, api.KindVM).Put(ctx, &bare, client.AsPlan(new(api.Plan)))
	if api.CodeOf(err) != api.CodeForbidden {
		return nil //nolint:nilerr // what else is wrong is said of the whole VM
	}
	if !im.newMACs && slices.ContainsFunc(bare.NICs, func(n api.NIC) bool { return n.MAC != "" }) {
		return api.AsError(err).Do("if a MAC address is in use, retry with --new-macs")
	}
	return err
}

// verify reads every file before anything is made.
func (im *importing) verify() error {
	for _, f := range im.in.Images {
		file, err := openRegular(im.root, f.File)
		if err != nil {
			return err
		}
		p, sum := im.a.progress(), sha256.New()
		n, err := io.Copy(sum, &meter{r: io.LimitReader(file, f.SizeBytes+1), report: func(n int64) { p.bytes("verify "+f.File, n, f.SizeBytes) }})
		p.end()
		if err = errors.Join(err, file.Close()); err != nil {
			return fmt.Errorf("read %s: %w", f.File, err)
		}
		if got := hex.EncodeToString(sum.Sum(nil)); n != f.SizeBytes || got != f.SHA256 {
			return api.Invalid("sha256", "%s does not match the checksum in the manifest", f.File).Do("copy the export again")
		}
	}
	return nil
}

func (im *importing) make(ctx context.Context, missing []exportedFile) (*api.VM, error) {
	images := client.Resource[api.Image](im.c, api.KindImage)
	for _, f := range missing {
		image, _, err := images.Get(ctx, im.tenant, f.Name, client.ReadOptions{})
		if api.CodeOf(err) == api.CodeNotFound {
			image, err = images.Put(ctx, &api.Image{Meta: api.Meta{Name: f.Name, Tenant: im.tenant}, Format: f.Format, SHA256: f.SHA256, SizeBytes: f.SizeBytes,
				Description: "imported with vm " + im.in.VM.Name})
		}
		if err != nil {
			return nil, err
		}
		im.made = append(im.made, image)
		if err := im.a.sendImage(ctx, im.c, image, func() (io.ReadSeekCloser, error) { return openRegular(im.root, f.File) }); err != nil {
			return nil, err
		}
	}
	return client.Resource[api.VM](im.c, api.KindVM).Put(ctx, &im.in.VM)
}

// takeBack deletes the images of an import that failed for good. After a
// failure that may pass they stay, for the next try to go on from.
func (im *importing) takeBack(ctx context.Context, failed error) error {
	switch api.CodeOf(failed) {
	case api.CodeUnavailable, api.CodeUnknown, api.CodeNoLeader:
		return fmt.Errorf("%w; run the command again to resume", failed)
	}
	if ctx.Err() != nil {
		return failed
	}
	for _, image := range im.made {
		if err := client.Resource[api.Image](im.c, api.KindImage).Delete(ctx, image.Tenant, image.Name, image.Modified); err != nil {
			failed = errors.Join(failed, fmt.Errorf("image %s could not be deleted: %w", image.Name, err))
		}
	}
	return failed
}
