//go:build lab

package libvirt_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	golibvirt "github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

// A hot-plugged disk gets the next free name, whatever its place among the VM's disks.
func TestADiskThatMovesAfterAHotPlugIsNotRedirected(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	spec := m.still(t, "web", "root", "data", "plugged", "waiting", "copy")
	root, data, plugged, waiting := spec.Disks[0], spec.Disks[1], spec.Disks[2], spec.Disks[3]
	from, to := data.Source, spec.Disks[4].Source
	waiting.Bus = "sata" // only the definition gets it

	spec.Disks = []plugins.DiskSpec{root, data}
	succeed(t, h.Start(ctx, spec))
	defer func() { _, _ = h.Stop(ctx, spec.ID, 0) }()
	spec.SpecRevision = 2
	spec.Disks = []plugins.DiskSpec{root, plugged, data, waiting}
	succeed(t, h.Update(ctx, spec))
	checkMove(t, h, spec.ID, from, to)
}

// The guest has its file by another path than its definition has.
func TestADiskThatMovesAfterAnAdoptionIsNotRedirected(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	id, _ := m.makeForeign(t, "mail", "")
	from := m.adoptForeign(t, h, id).Disks[0].Source
	store, pool := m.storage(t)
	c := m.client(t)
	_, size, _, err := c.DomainGetBlockInfo(m.domain(t, c, id), "vda", 0)
	succeed(t, err)
	blank := plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: int64(size)}
	to, err := store.CreateVolume(t.Context(), pool, blank)
	succeed(t, err)
	checkMove(t, h, id, from, to.Source)
}

// The overlay's backing file is the path that the guest had before, which is another link to the volume.
func TestTheOverlayOfAnAdoptedGuestIsMerged(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	m := newMachine(t)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	id, original := m.makeForeign(t, "mail", "")
	disk := m.adoptForeign(t, h, id).Disks[0]
	c := m.client(t)
	_, err := c.DomainSnapshotCreateXML(m.domain(t, c, id), "<domainsnapshot/>", uint32(golibvirt.DomainSnapshotCreateDiskOnly))
	succeed(t, err)
	found, _, err := h.Redirects(ctx, id)
	if err != nil || len(found) != 1 || !found[0].Overlay || found[0].Base != original {
		t.Fatalf("the redirects are %+v (%v), want an overlay of %s", found, err, original)
	}

	_, err = h.Stop(ctx, id, 0)
	succeed(t, err)
	overlay := found[0]
	overlay.Decision = api.RedirectMerge
	succeed(t, exec.CommandContext(ctx, "qemu-io", "-c", "write -P 7 0 512", overlay.File).Run())
	succeed(t, h.EndRedirect(ctx, id, disk, overlay))
	if out, err := exec.CommandContext(ctx, "qemu-io", "-c", "read -P 7 0 512", disk.Source.Path).CombinedOutput(); err != nil {
		t.Errorf("the volume lacks the overlay's write: %v: %s", err, out)
	}
}

// checkMove moves a disk of a running guest, and stops the guest.
func checkMove(t *testing.T, h *libvirt.Hypervisor, id string, from, to plugins.Source) {
	t.Helper()
	ctx := t.Context()
	succeed(t, h.CopyDisk(ctx, id, from, to))
	awaitCopy(t, h, id, from, to)
	succeed(t, h.PivotDisk(ctx, id, from, to))
	if drift := oneDomain(t, h).Drift; len(drift) > 0 {
		t.Errorf("the running guest has the drift %q", drift)
	}

	_, err := h.Stop(ctx, id, 0)
	succeed(t, err)
	redirects, _, err := h.Redirects(ctx, id)
	succeed(t, err)
	if drift := oneDomain(t, h).Drift; len(redirects) > 0 || len(drift) > 0 {
		t.Errorf("the stopped guest has the redirects %+v and the drift %q", redirects, drift)
	}
	if last, err := h.LastUsed(ctx, id, from, to); err != nil || last != to {
		t.Errorf("the guest last used %s (%v), want %s", last.Path, err, to.Path)
	}
}

func TestAnOverlayIsFoundUnderAnyNameExceptThatOfAVolume(t *testing.T) {
	t.Parallel()
	h, dir := newMachine(t).opened(t), t.TempDir()
	disk := plugins.Source{Path: filepath.Join(dir, uuid.NewString()+".qcow2"), Format: api.FormatQCOW2}
	for i, name := range []string{filepath.Base(disk.Path), "before-update.img", uuid.NewString() + ".qcow2"} {
		path := filepath.Join(dir, name)
		args := []string{"create", "-f", "qcow2", path, "1M"}
		if i > 0 {
			args = append(args, "-F", "qcow2", "-b", disk.Path)
		}
		if out, err := exec.CommandContext(t.Context(), "qemu-img", args...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if err := os.Chtimes(path, time.Time{}, time.Now().Add(time.Duration(i)*time.Second)); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := h.FindOverlay(t.Context(), disk); err != nil || found == nil || filepath.Base(found.File) != "before-update.img" {
		t.Errorf("found %+v, %v", found, err)
	}
}
