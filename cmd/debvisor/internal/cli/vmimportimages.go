package cli

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// Before cluster version 3, an import uploads each disk as an image, and the VM gets linked clones of them.

func (im *importing) exportAsImages(ctx context.Context) error {
	if im.in.Firmware != nil {
		return api.Errorf(api.CodeConflict, "importing UEFI variables and TPM state needs cluster version 3").
			Do("finish the upgrade first: debvisor upgrade activate")
	}
	im.settle()
	if err := im.wantNewName(ctx); err != nil {
		return err
	}
	missing, err := im.missing(ctx, im.in.Images)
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
	if err := im.sendImages(ctx, missing); err != nil {
		return im.takeBack(ctx, err)
	}
	vm, err := client.Resource[api.VM](im.c, api.KindVM).Put(ctx, &im.in.VM)
	if err != nil {
		return im.takeBack(ctx, err)
	}
	return im.a.result(vm, "vm %s imported; start it: debvisor vm start %s", clean(vm.Name), clean(vm.Name))
}

func (im *importing) foreignAsImages(ctx context.Context, src *vmsource.Source) error {
	const next = "finish the upgrade first: debvisor upgrade activate"
	for _, f := range src.Files {
		if !f.Standalone {
			return api.Errorf(api.CodeConflict, "importing %s needs cluster version 3", clean(f.Name)).Do(next)
		}
	}
	if len(im.request.Properties) > 0 {
		return api.Errorf(api.CodeConflict, "--property needs cluster version 3").Do(next)
	}
	src.ForVersion2()
	for i, f := range src.Findings {
		if f.Item == "OVF properties" {
			src.Findings[i] = vmsource.Finding{Outcome: vmsource.Dropped, Item: f.Item, Detail: "need cluster version 3"}
		}
	}
	src.Findings = slices.Compact(src.Findings)
	im.in.VM = src.VM
	im.settle()
	im.in.VM.Protected = src.VM.Protected
	src.VM = im.in.VM
	have, err := client.Resource[api.Network](im.c, api.KindNetwork).All(ctx, client.ListOptions{Tenant: im.tenant})
	if err != nil {
		return err
	}
	if err := src.Connect(have.Items, im.request.Networks); err != nil {
		return err
	}
	im.in.VM = src.VM
	if err := im.rehearse(ctx); err != nil {
		return err
	}
	if err := im.verifySource(ctx, src, !im.plan); err != nil {
		return err
	}
	return im.transfer(ctx, src)
}

func (im *importing) wantNewName(ctx context.Context) error {
	_, _, err := client.Resource[api.VM](im.c, api.KindVM).Get(ctx, im.tenant, im.in.VM.Name, client.ReadOptions{})
	if api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	return api.Errorf(api.CodeConflict, "already exists").On(api.KindVM, api.Key(im.tenant, im.in.VM.Name)).
		Do("import it under another name with --name NAME")
}

// settle applies the flags to the VM.
func (im *importing) settle() {
	vm := &im.in.VM
	vm.Tenant = im.tenant
	if im.request.Name != "" {
		vm.Name = im.request.Name
	}
	for i := range vm.Disks {
		vm.Disks[i].Pool = im.request.Pool
	}
	vm.Unmanage()
	if vm.SkipFirstBoot(im.request.SkipFirstBoot, !im.in.NeverBooted) {
		im.a.notef("%s", vm.FirstBootSkipped().Text)
	}
	if im.request.NewMACs {
		vm.ForgetIdentity()
	}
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
	if !im.request.NewMACs && slices.ContainsFunc(bare.NICs, func(n api.NIC) bool { return n.MAC != "" }) {
		return api.AsError(err).Do("if a MAC address is in use, retry with --new-macs")
	}
	return err
}

// rehearse plans the VM with blank disks, so that the cluster's objections come before the upload.
func (im *importing) rehearse(ctx context.Context) error {
	if im.in.VM.Name == "" {
		return &usageError{err: api.Invalid("--name", "is required, because the VM has no usable name")}
	}
	if err := im.wantNewName(ctx); err != nil {
		return err
	}
	input.Normalize(&im.in.VM)
	emptyfilter.Omit(&im.in.VM) // an export has the VM as it was stored
	blank := im.in.VM
	blank.Disks = slices.Clone(blank.Disks)
	for i := range blank.Disks {
		blank.Disks[i].SizeBytes = max(blank.Disks[i].SizeBytes, api.VolumeSizeMin)
	}
	_, err := client.Resource[api.VM](im.c, api.KindVM).Put(ctx, &blank, client.AsPlan(new(api.Plan)))
	if err != nil && strings.HasSuffix(api.AsError(err).Field, ".mac") {
		return api.AsError(err).Do("to assign new MAC addresses, add --new-macs")
	}
	if err != nil {
		return err
	}
	return im.allowed(ctx)
}

// transfer reports the findings and, unless this is a plan, uploads the disks and creates the VM.
func (im *importing) transfer(ctx context.Context, src *vmsource.Source) error {
	vm, files := &im.in.VM, map[string]*vmsource.File{}
	for i := range vm.Disks {
		if d := &vm.Disks[i]; src.Files[d.Name] != nil {
			d.Image = importedName(vm.Name, d.Name)
			files[d.Image] = src.Files[d.Name]
		}
	}
	if im.plan && im.a.structured() {
		return im.a.emit(map[string]any{"vm": vm, "findings": src.Findings})
	}
	im.a.showFindings(src.Findings)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		if im.plan {
			im.a.printf("+ image %s (%s to upload)\n", name, api.FormatSize(files[name].Size()))
		} else if err := im.upload(ctx, name, files[name]); err != nil {
			return im.takeBack(ctx, fmt.Errorf("%s: %w", files[name].Name, err))
		}
	}
	if im.plan {
		im.a.printf("+ vm %s, off\n", vm.Name)
		return nil
	}
	created, err := client.Resource[api.VM](im.c, api.KindVM).Put(ctx, vm)
	if err != nil {
		return im.takeBack(ctx, err)
	}
	return im.a.result(created, "vm %s imported; start it: debvisor vm start %s", vm.Name, vm.Name)
}

// upload creates an image from a file, or continues the upload of an earlier attempt.
func (im *importing) upload(ctx context.Context, name string, f *vmsource.File) error {
	image := &api.Image{Meta: api.Meta{Name: name, Tenant: im.tenant}, Format: f.Format, SHA256: f.SHA256, SizeBytes: f.Size(),
		Description: "imported with vm " + im.in.VM.Name}
	image.Normalize()
	have, err := getImage(ctx, im.c, im.tenant, name, client.ReadOptions{})
	switch {
	case api.CodeOf(err) == api.CodeNotFound:
		image, err = client.Resource[api.Image](im.c, api.KindImage).Put(ctx, image)
	case err != nil:
	case have.SourceChecksum() != image.SourceChecksum():
		return api.Errorf(api.CodeConflict, "already exists with different content").On(api.KindImage, api.Key(im.tenant, name)).
			Do("delete it, or choose another --name")
	case len(have.Nodes) > 0:
		return nil
	default:
		image = &have.Image
	}
	if err != nil {
		return err
	}
	im.made = append(im.made, image)
	return im.a.sendImage(ctx, im.c, image, func() (io.ReadSeekCloser, error) { return unclosed{f.Reader()}, nil })
}

// unclosed is a part of a file that its owner closes.
type unclosed struct{ io.ReadSeeker }

func (unclosed) Close() error { return nil }
