package libvirt

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/plugins"
)

var _ plugins.Adopter = (*Hypervisor)(nil)

// ForeignGuest implements plugins.Adopter.
func (h *Hypervisor) ForeignGuest(ctx context.Context, domain string) (plugins.ForeignGuest, error) {
	c, err := h.connect(ctx)
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	f, err := h.findForeign(ctx, c, domain)
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	accel, err := h.acceleration(ctx, c)
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	var text string
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		text, err = l.DomainGetXMLDesc(f.handle, 0)
		return err
	})
	if err != nil {
		return plugins.ForeignGuest{}, err
	}
	g, err := readForeign(text, accel.arch, accel.virtType)
	if err != nil {
		return g, err
	}
	g.Running = f.executing()
	look := &foreignLook{h: h, c: c, f: f, g: &g}
	for _, step := range []func(context.Context) error{look.state, look.networks, look.volumes, look.files, look.firmware} {
		if err := step(ctx); err != nil {
			return g, err
		}
	}
	if g.VM.TPM && !accel.tpm {
		_ = look.refuse("devices.tpm", "needs swtpm, which is not installed").Do("apt install swtpm swtpm-tools; systemctl restart libvirtd")
	}
	return g, nil
}

// findForeign finds the domain without a mark by its name or UUID.
func (h *Hypervisor) findForeign(ctx context.Context, c *conn, domain string) (*found, error) {
	f := &found{}
	missing := func() error {
		return api.Errorf(api.CodeNotFound, "domain %q does not exist on this node", api.CleanText(domain, api.NameLengthMax)).
			Do("[[run: %s]]", cmdline.New("node domains NODE"))
	}
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		if id, e := uuid.Parse(domain); e == nil {
			f.handle, err = l.DomainLookupByUUID(libvirt.UUID(id))
			return err
		}
		f.handle, err = l.DomainLookupByName(domain)
		return err
	})
	if err == nil {
		err = h.read(ctx, c, f)
	}
	if api.CodeOf(err) == api.CodeNotFound || err == nil && h.isDom0(f.handle) {
		return nil, missing()
	}
	if err != nil {
		return nil, err
	}
	if f.xml.Metadata != nil && f.xml.Metadata.Mark != nil {
		return nil, api.Errorf(api.CodeConflict, "domain %s is already managed by debvisor", api.CleanText(f.xml.Name, api.NameLengthMax))
	}
	return f, nil
}

// foreignLook looks at what a definition does not tell, or leads to.
type foreignLook struct {
	h *Hypervisor
	c *conn
	f *found
	g *plugins.ForeignGuest
}

func (k *foreignLook) refuse(field, format string, args ...any) *api.Error {
	e := api.Errorf(api.CodeConflict, format, args...).At(field)
	k.g.Refusals = append(k.g.Refusals, e)
	return e
}

func (k *foreignLook) state(ctx context.Context) error {
	if state, reason := stateOf(k.f.state, k.f.reason); k.f.executing() && state != api.InstanceRunning {
		_ = k.refuse("state", "is %s (%s)", state, reason).Do("resume it: virsh resume %s", k.f.xml.Name)
	}
	return k.c.call(ctx, func(l *libvirt.Libvirt) error {
		snapshots, err := l.DomainSnapshotNum(k.f.handle, 0)
		if err != nil && !k.h.isXen() { // libxl has no snapshots
			return err
		}
		if snapshots > 0 {
			_ = k.refuse("snapshots", "the domain has %d libvirt snapshots", snapshots).Do("delete them: virsh snapshot-delete")
		}
		if _, n, err := l.DomainListAllCheckpoints(k.f.handle, 1, 0); err == nil && n > 0 {
			_ = k.refuse("checkpoints", "the domain has %d libvirt checkpoints", n).Do("delete them: virsh checkpoint-delete")
		}
		saved, err := l.DomainHasManagedSaveImage(k.f.handle, 0)
		if err == nil && saved != 0 {
			_ = k.refuse("state", "the domain has a managed save image").Do("start it, or remove the image: virsh managedsave-remove %s",
				k.f.xml.Name)
		}
		return err
	})
}

// networks finds the bridges of interfaces that name a network of libvirt's: the
// definition of a guest that is off does not tell them.
func (k *foreignLook) networks(ctx context.Context) error {
	for i, bridge := range k.g.Bridges {
		x := k.f.xml.Devices.Interfaces[i]
		if bridge != "" || x.Source == nil || x.Source.Network == "" {
			continue
		}
		err := k.c.call(ctx, func(l *libvirt.Libvirt) error {
			network, err := l.NetworkLookupByName(x.Source.Network)
			if err == nil {
				k.g.Bridges[i], err = l.NetworkGetBridgeName(network)
			}
			return err
		})
		if err != nil && !k.c.alive() {
			return err
		}
		if k.g.Bridges[i] != "" {
			at := fmt.Sprintf("devices.interface eth%d", i)
			k.g.Refusals = slices.DeleteFunc(k.g.Refusals, func(e *api.Error) bool { return e.Field == at })
		}
	}
	return nil
}

// files resolves the paths of the disks, and refuses files that another domain
// has too.
func (k *foreignLook) files(ctx context.Context) error {
	for i := range k.g.Files {
		if k.g.Files[i].Path == "" {
			continue // refused already
		}
		path, err := filepath.EvalSymlinks(k.g.Files[i].Path)
		if err != nil {
			k.refuse("devices.disk "+k.g.VM.Disks[i].Name, "its file cannot be found: %v", err)
		}
		k.g.Files[i].Path = path
	}
	var handles []libvirt.Domain
	err := k.c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		handles, _, err = l.ConnectListAllDomains(1, 0)
		return err
	})
	if err != nil {
		return err
	}
	for _, handle := range handles {
		if handle.UUID == k.f.handle.UUID {
			continue
		}
		other := &found{handle: handle}
		if err := k.h.read(ctx, k.c, other); err != nil {
			if api.CodeOf(err) == api.CodeNotFound {
				continue
			}
			return err
		}
		if _, err := resolveVolumes(ctx, k.c, other.xml); err != nil {
			return err
		}
		for i := range other.xml.Devices.Disks {
			path := other.xml.Devices.Disks[i].path()
			for n, file := range k.g.Files {
				if path != "" && sameFile(path, file.Path) {
					_ = k.refuse("devices.disk "+k.g.VM.Disks[n].Name, "domain %s uses the same file", api.CleanText(other.xml.Name, api.NameLengthMax))
				}
			}
		}
	}
	return nil
}

func sameFile(a, b string) bool {
	x, errX := os.Stat(a)
	y, errY := os.Stat(b)
	return errX == nil && errY == nil && os.SameFile(x, y)
}

// firmware refuses UEFI that is not the one which guests are started with: its
// variables would not fit.
func (k *foreignLook) firmware(context.Context) error {
	if k.g.VM.Firmware != "uefi" {
		return nil
	}
	if k.h.isXen() {
		if ours := filepath.Join(k.h.config.FirmwareDir, xenFirmware); !fileExists(ours) {
			_ = k.refuse("os.loader", "this node has no UEFI firmware for Xen guests").Do("copy the domain's loader to %s", ours)
		}
		return nil
	}
	ours, err := findFirmware(k.h.config.FirmwareDir, "")
	if err != nil {
		k.g.Refusals = append(k.g.Refusals, api.AsError(err))
		return nil
	}
	is := k.f.xml.OS
	secure := filepath.Join(k.h.config.FirmwareDir, secureCode)
	if is.Loader.Path != ours.code && !sameFile(is.Loader.Path, secure) {
		_ = k.refuse("os.loader", "unsupported loader %s", is.Loader.Path).Allow("%s, %s", ours.code, secure)
	}
	if is.NVRAM == nil || is.NVRAM.Path == "" {
		_ = k.refuse("os.nvram", "is not a file")
	} else if info, err := os.Lstat(is.NVRAM.Path); err != nil || !info.Mode().IsRegular() {
		_ = k.refuse("os.nvram", "%s is not a regular file", is.NVRAM.Path).Do("start the domain once, so that libvirt creates it")
	} else if !sameDevice(info, k.h.config.StateDir) {
		_ = k.refuse("os.nvram", "%s is not on the file system of the node's data directory", is.NVRAM.Path).
			Do("stop the domain, move the file there and update the domain: virsh edit")
	} else {
		k.secureBoot(is.NVRAM.Path)
	}
	return nil
}

// sameDevice reports whether a file may be on the file system of a directory.
func sameDevice(file fs.FileInfo, dir string) bool {
	info, err := os.Stat(dir)
	if err != nil {
		return true // keepVariables reports it
	}
	a, okA := file.Sys().(*syscall.Stat_t)
	b, okB := info.Sys().(*syscall.Stat_t)
	return !okA || !okB || a.Dev == b.Dev
}

// Adopt implements plugins.Adopter. The definition comes first: a domain counts
// as ours by the mark that a running guest carries itself.
func (h *Hypervisor) Adopt(ctx context.Context, spec plugins.DomainSpec) error {
	if err := checkSpec(spec, h.config.ClusterID); err != nil {
		return err
	}
	if err := h.checkHypervisor(spec); err != nil {
		return err
	}
	return h.exclusive(ctx, spec.ID, func(ctx context.Context) error {
		c, err := h.connect(ctx)
		if err != nil {
			return err
		}
		f, err := h.look(ctx, c, spec.ID)
		switch {
		case err == nil && f == nil:
			return api.Errorf(api.CodeNotFound, "no such domain").On(api.KindVM, spec.Name)
		case err == nil && f.mark.Gen == spec.Gen:
			return nil
		case err == nil:
			return api.Errorf(api.CodeConflict, "the domain has generation %d, not %d", f.mark.Gen, spec.Gen).On(api.KindVM, spec.Name)
		case api.CodeOf(err) != api.CodeConflict:
			return err
		}
		if f, err = h.findForeign(ctx, c, spec.ID); err != nil {
			return err
		}
		return h.adopt(context.WithoutCancel(ctx), c, f, spec)
	})
}

func (h *Hypervisor) adopt(ctx context.Context, c *conn, f *found, spec plugins.DomainSpec) error {
	if f.inTransition {
		return errInTransition(f)
	}
	g, err := h.ForeignGuest(ctx, spec.ID)
	if err != nil {
		return err
	}
	if _, err := resolveVolumes(ctx, c, f.xml); err != nil {
		return err
	}
	body, err := adoptedMark(f.xml, spec, g.Changes)
	if err != nil {
		return err
	}
	name := spec.Name
	spec.Name = f.xml.Name // libvirt changes no name by defining anew: the next start does
	if err := h.keepVariables(f, spec.ID); err != nil {
		return err
	}
	text, err := h.prepare(ctx, c, spec)
	if err == nil && h.isXen() && f.executing() {
		text, err = adoptedXenDefinition(ctx, c, f, body.Adopted)
	}
	if err != nil {
		return err
	}
	element, err := body.element()
	if err != nil {
		return err
	}
	h.remember(spec.ID)
	err = c.call(ctx, func(l *libvirt.Libvirt) error {
		handle, err := l.DomainDefineXMLFlags(text, 0)
		if err != nil {
			return err
		}
		// Who starts it is for the cluster to say from now on.
		if err := l.DomainSetAutostart(handle, 0); err != nil || !f.executing() {
			return err
		}
		return l.DomainSetMetadata(handle, int32(libvirt.DomainMetadataElement), libvirt.OptString{element},
			libvirt.OptString{"debvisor"}, libvirt.OptString{markName().Space}, h.impact())
	})
	if err != nil {
		return err
	}
	h.config.Logger.Info("domain adopted", "id", spec.ID, "domain", f.xml.Name, "name", name, "gen", spec.Gen, "running", f.executing())
	return nil
}

// keepVariables gives the variables of the guest's firmware the name under
// which the next start looks for them. The guest goes on writing to the file.
func (h *Hypervisor) keepVariables(f *found, id string) error {
	if f.xml.OS.NVRAM == nil || f.xml.OS.NVRAM.Path == "" {
		return nil
	}
	dir := filepath.Join(h.config.StateDir, id)
	if err := os.MkdirAll(dir, 0o711); err != nil { // #nosec G301 -- QEMU, as another user, passes through
		return fmt.Errorf("create VM directory: %w", err)
	}
	ours := filepath.Join(dir, nvramFile)
	if sameFile(f.xml.OS.NVRAM.Path, ours) {
		return nil
	}
	err := os.Link(f.xml.OS.NVRAM.Path, ours)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return api.Errorf(api.CodeConflict, "cannot preserve its UEFI variables: %v", err).On(api.KindVM, id)
	}
	return nil
}

// adoptedDisk is a disk of a running guest that was adopted: the guest has it
// by another path and alias than the volume has.
type adoptedDisk struct {
	Dev  string `xml:"dev,attr"`
	Name string `xml:"name,attr"` // of the VM's disk
	Was  string `xml:"was,attr"`  // path that the guest has
	Path string `xml:"path,attr"` // of the volume: the same file

	Volume string `xml:"volume,attr,omitempty"` // POOL/VOLUME, if the guest has it as a libvirt volume
}

// adoptedMark is the mark of a guest that others started: what it is stays what
// is wanted until its next start.
func adoptedMark(live *domainXML, spec plugins.DomainSpec, changes []string) (markBody, error) {
	b := markBody{Cluster: spec.ClusterID, ID: spec.ID, Gen: spec.Gen, Revision: spec.SpecRevision, Started: time.Now().UTC().Format(time.RFC3339Nano), Fixed: fixedOf(spec), Others: true}
	for _, d := range spec.Disks {
		i := slices.IndexFunc(live.Devices.Disks, func(x diskXML) bool { return x.Device == "disk" && sameFile(x.path(), d.Source.Path) })
		if i < 0 {
			return b, api.Errorf(api.CodeConflict, "the domain no longer uses the file of disk %s", d.Name).On(api.KindVM, spec.Name)
		}
		x := &live.Devices.Disks[i]
		b.Adopted = append(b.Adopted, adoptedDisk{Dev: x.Target.Dev, Name: d.Name, Was: x.path(), Path: d.Source.Path, Volume: x.volume()})
	}
	live.rename(&mark{markBody: b})
	b.Wanted = live.essentials()
	b.Hash = b.Wanted.hash()
	for _, text := range changes {
		if len(b.Pending) < api.PendingMax {
			b.Pending = append(b.Pending, pendingEdit{Text: text + "; at the next start", Start: true})
		}
	}
	return b, nil
}

// rename shows the disks of an adopted guest as if debvisor had started it.
func (d *domainXML) rename(m *mark) {
	if m == nil {
		return
	}
	for _, a := range m.Adopted {
		for i := range d.Devices.Disks {
			x := &d.Devices.Disks[i]
			if x.Device == "disk" && x.Target.Dev == a.Dev && (x.path() == a.Was || d.isXen() && x.path() == a.Path ||
				a.Volume != "" && x.volume() == a.Volume) {
				if x.Alias != nil {
					x.adoptedAlias = x.Alias.Name
				}
				x.Type, x.Alias = "file", &aliasXML{Name: diskAlias(a.Name)}
				source := *x.Source
				source.File, source.Pool, source.Volume = a.Path, "", ""
				x.Source = &source
			}
		}
	}
}
