package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/internal/plugins/vmsource"
)

// noNetwork, as the target of --network, drops a NIC.
const noNetwork = "none"

// foreignFlags are the flags of vm import for the VMs of other hypervisors.
type foreignFlags struct {
	networks, disks []string
	diskDir         string
}

// runForeign imports an OVA, an OVF or a Proxmox VE VM.
func (im *importing) runForeign(ctx context.Context, file string, flags *foreignFlags) error {
	o := vmsource.Options{DiskDir: flags.diskDir, Disks: map[string]string{}, Locate: func(volume string) (string, error) {
		out, err := exec.CommandContext(ctx, "pvesm", "path", volume).Output()
		return strings.TrimSpace(string(out)), err
	}}
	for _, pair := range flags.disks {
		device, path, _ := strings.Cut(pair, "=")
		if _, twice := o.Disks[device]; twice {
			return &usageError{err: api.Invalid("--disk", "names %q twice", device)}
		}
		if o.Disks[device] = path; path == "" {
			return &usageError{err: api.Invalid("--disk", "invalid value %q", pair).Allow("DEVICE=PATH, e.g. scsi0=web.qcow2")}
		}
	}
	src, err := vmsource.Open(file, o)
	if err != nil {
		return err
	}
	defer src.Close()
	im.in.VM = src.VM
	im.settle()
	im.in.VM.Protected = src.VM.Protected
	if err := im.connect(ctx, src, flags.networks); err != nil {
		return err
	}
	if err := im.rehearse(ctx); err != nil {
		return err
	}
	p := im.a.progress()
	err = src.Verify(!im.plan, func(f *vmsource.File, r io.Reader) io.Reader {
		return &meter{r: interruptible{ctx, r}, report: func(n int64) { p.bytes("verify "+clean(f.Name), n, f.Size()) }}
	})
	if p.end(); err != nil {
		return err
	}
	return im.transfer(ctx, src)
}

// interruptible is a reader that ends with its context.
type interruptible struct {
	ctx context.Context
	r   io.Reader
}

func (r interruptible) Read(p []byte) (int, error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	return r.r.Read(p)
}

// connect chooses a network for each NIC.
func (im *importing) connect(ctx context.Context, src *vmsource.Source, pairs []string) error {
	chosen := map[string]string{} // by the source's network; "" stands for all
	for _, pair := range pairs {
		at := strings.LastIndex(pair, "=")
		from := pair[:max(at, 0)]
		if from != "" && !slices.ContainsFunc(src.Networks, func(n vmsource.Network) bool { return n.String() == from }) {
			return &usageError{err: api.Invalid("--network", "the VM is not connected to %q", from).Allow("one of %q", src.Networks)}
		}
		if first, twice := chosen[from]; twice && first != pair[at+1:] {
			return &usageError{err: api.Invalid("--network", "connects the same NICs to both %q and %q", first, pair[at+1:]).
				Allow("one OLD=NEW for each network of the source")}
		}
		chosen[from] = pair[at+1:]
	}
	have, err := client.Resource[api.Network](im.c, api.KindNetwork).All(ctx, client.ListOptions{Tenant: im.tenant})
	if err != nil {
		return err
	}
	nics := im.in.VM.NICs
	im.in.VM.NICs = nil
	for i, n := range nics {
		from := src.Networks[i]
		same := matchingNetwork(have.Items, from)
		n.Network = cmp.Or(chosen[from.String()], chosen[""], same, fallbackNetwork(have.Items))
		switch item := "NIC " + from.NIC; {
		case n.Network == "":
			return api.Errorf(api.CodeNotFound, "no network matches %q, which %s uses", from, item).
				Do("choose one with --network %q, or drop the NIC with --network %s", from.String()+"=NAME", noNetwork)
		case n.Network == noNetwork:
			src.Note(vmsource.Dropped, item, "as requested")
			continue
		case n.MAC == "":
			src.Note(vmsource.Changed, item, "gets a new MAC address")
		default:
			src.Note(vmsource.Kept, item, "%s, MAC address %s", n.Model, n.MAC)
		}
		outcome := map[bool]string{true: vmsource.Kept, false: vmsource.Changed}[n.Network == same]
		src.Note(outcome, "NIC "+from.NIC, "%s becomes network %s", from, n.Network)
		im.in.VM.NICs = append(im.in.VM.NICs, n)
	}
	return nil
}

// matchingNetwork is the network with the source's bridge and VLAN, or else with its name.
func matchingNetwork(have []api.Network, from vmsource.Network) (name string) {
	for _, n := range have {
		if n.Bridge == from.Name && n.VLAN == from.VLAN {
			return n.Name
		} else if n.Name == vmsource.Name(from.String()) {
			name = n.Name
		}
	}
	return name
}

// fallbackNetwork is the tenant's default network, or its only one.
func fallbackNetwork(have []api.Network) string {
	for _, n := range have {
		if n.Name == defaultNetwork || len(have) == 1 {
			return n.Name
		}
	}
	return ""
}

// rehearse plans the VM with blank disks, so that the cluster's objections come before the upload.
func (im *importing) rehearse(ctx context.Context) error {
	if im.in.VM.Name == "" {
		return &usageError{err: api.Invalid("--name", "is required, because the VM has no usable name")}
	}
	if _, err := im.missing(ctx); err != nil {
		return err
	}
	input.Normalize(&im.in.VM)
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

func (a *app) showFindings(findings []vmsource.Finding) {
	t := table{titles: []string{"OUTCOME", "ITEM", "DETAIL"}, keep: []bool{true, true}, wrap: true}
	for _, outcome := range []string{vmsource.Kept, vmsource.Changed, vmsource.Dropped} {
		for _, f := range findings {
			if f.Outcome == outcome {
				t.rows = append(t.rows, []string{outcome, api.CleanText(f.Item, 32), f.Detail})
			}
		}
	}
	if a.structured() {
		a.notef("%s", strings.TrimSuffix(t.render(a.limit()), "\n"))
	} else {
		a.printf("%s", t.render(a.limit()))
	}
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
