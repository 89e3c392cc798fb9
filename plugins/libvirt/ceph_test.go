//go:build lab

package libvirt_test

import (
	"context"
	"fmt"
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/libvirt"
	"github.com/debvisor/debvisor/plugins/rbd"
)

// cephPool is a pool in a cluster that nodes of the lab reach.
func cephPool(t testing.TB, nodes ...*lab.Node) (*rbd.Storage, plugins.PoolSpec) {
	t.Helper()
	store, pool, _ := cephPoolRead(t, nodes...)
	return store, pool
}

// cephPoolRead is cephPool, with a store of files that can read from it.
func cephPoolRead(t testing.TB, nodes ...*lab.Node) (*rbd.Storage, plugins.PoolSpec, *dir.Storage) {
	t.Helper()
	c := lab.StartCeph(t, nodes...)
	config := rbd.Config{Dir: filepath.Join(t.TempDir(), "rbd")}
	for name, path := range map[string]*string{"rbd": &config.RBD, "ceph": &config.Ceph, "qemu-img": &config.QemuImg} {
		var err error
		if *path, err = c.Program(name); err != nil {
			t.Fatal(err)
		}
	}
	store, err := rbd.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	files, err := dir.Open(dir.Config{QemuImg: config.QemuImg})
	if err != nil {
		t.Fatal(err)
	}
	return store, plugins.PoolSpec{Name: "ceph", Shared: true, RBD: &api.RBDPool{Monitors: []string{c.Monitor}, CephPool: c.Pool, User: c.User, Keyring: c.Keyring}}, files
}

func mustCreate(t testing.TB, s plugins.Storage, pool plugins.PoolSpec, v plugins.VolumeSpec) plugins.Stored {
	t.Helper()
	v.ID = uuid.NewString()
	made, err := s.CreateVolume(t.Context(), pool, v)
	if err != nil {
		t.Fatal(err)
	}
	return made
}

// undrifted is the one guest of a machine, which is as it was asked for.
func undrifted(t testing.TB, h plugins.Hypervisor) plugins.Domain {
	t.Helper()
	all, err := h.Domains(t.Context())
	if err != nil || len(all) != 1 || len(all[0].Drift) > 0 {
		t.Fatalf("the guests are %+v: %v", all, err)
	}
	return all[0]
}

// TestAGuestLivesOnCeph boots from a linked clone of an image in Ceph, writes,
// grows, takes up a disk that was a file, is ended, and finds all of it again.
func TestAGuestLivesOnCeph(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	store, pool := cephPool(t, m.node)
	h := m.open(t).(*libvirt.Hypervisor)
	defer func() { _ = h.Close() }()
	image := importImage(t, store, pool, m.guest.Disk, api.FormatQCOW2)
	root := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatQCOW2, Image: image.ID})
	data := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: 16 * api.MiB})
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	local := plugins.PoolSpec{Name: "local", Path: filepath.Join(filepath.Dir(m.config.StateDir), "pool")}
	file := mustCreate(t, files, local, plugins.VolumeSpec{Format: api.FormatQCOW2, SizeBytes: 16 * api.MiB})
	moved := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: 16 * api.MiB})
	spec := m.spec(t)
	spec.Boot = nil
	spec.Disks = []plugins.DiskSpec{{Name: "root", Source: root.Source}, {Name: "data", Source: data.Source}, {Name: "moved", Source: file.Source}}
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, h, spec.ID, "GUEST-READY")
	undrifted(t, h)
	tell(t, h, spec.ID, "echo of-data | dd of=/dev/vdb conv=sync,fsync bs=512; echo of-moved | dd of=/dev/vdc conv=sync,fsync bs=512; echo wrote=$((7*11))", "wrote=77")

	if err := h.GrowDisk(t.Context(), spec.ID, data.Source, 32*api.MiB); err != nil {
		t.Fatal(err)
	}
	tell(t, h, spec.ID, "echo sectors=$(cat /sys/block/vdb/size)", fmt.Sprintf("sectors=%d", 32*api.MiB/512))
	if listed, err := store.List(t.Context(), pool); err != nil || len(listed) != 4 || grown(listed, data.ID) != 32*api.MiB {
		t.Errorf("the pool has %+v: %v", listed, err)
	}
	moveDisk(t, h, spec.ID, file.Source, moved.Source)
	tell(t, h, spec.ID, "echo after-move | dd of=/dev/vdc seek=1 conv=sync,fsync bs=512; echo again=$((7*11))", "again=77")
	undrifted(t, h)

	spec.Disks[2].Source, spec.SpecRevision = moved.Source, 2
	extra := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: 4 * api.MiB})
	plugged(t, h, spec, extra.Source)
	spec.SpecRevision++
	if _, err := h.Stop(t.Context(), spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	// A daemon that starts anew knows no key.
	if err := m.node.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := m.node.Restart(t.Context()); err != nil {
		t.Fatal(err)
	}
	spec.Gen++
	if err := h.Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	booted(t, h, spec.ID, 2)
	tell(t, h, spec.ID, "echo $(head -c 7 /dev/vdb)=$(head -c 8 /dev/vdc)=$(dd if=/dev/vdc bs=512 skip=1 count=1 2>/dev/null | head -c 10)", "of-data=of-moved=after-move")
	noKey(t, m, spec.ID)
}

// plugged plugs a further disk in, and takes it away again.
func plugged(t testing.TB, h *libvirt.Hypervisor, spec plugins.DomainSpec, extra plugins.Source) {
	t.Helper()
	fewer := spec
	spec.Disks = append(spec.Disks[:3:3], plugins.DiskSpec{Name: "extra", Source: extra})
	if err := h.Update(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	tell(t, h, spec.ID, "echo plugged=$(cat /sys/block/vdd/size)", "plugged=8192")
	for fewer.SpecRevision++; ; {
		if err := h.Update(t.Context(), fewer); err != nil {
			t.Fatal(err)
		}
		if d := undrifted(t, h); !d.Unsettled {
			return
		}
	}
}

func grown(listed []plugins.Stored, id string) int64 {
	for _, s := range listed {
		if s.ID == id {
			return s.SizeBytes
		}
	}
	return 0
}

// moveDisk moves a disk under its guest.
func moveDisk(t testing.TB, h *libvirt.Hypervisor, id string, from, to plugins.Source) {
	t.Helper()
	if err := h.CopyDisk(t.Context(), id, from, to); err != nil {
		t.Fatal(err)
	}
	for deadline := time.Now().Add(bootTimeout); ; <-time.After(50 * time.Millisecond) {
		c, err := h.DiskCopy(t.Context(), id, from, to)
		if err != nil || time.Now().After(deadline) {
			t.Fatalf("the copy is %+v: %v", c, err)
		}
		if c.Complete {
			break
		}
	}
	if err := h.PivotDisk(t.Context(), id, from, to); err != nil {
		t.Fatal(err)
	}
	if c, err := h.DiskCopy(t.Context(), id, from, to); err != nil || !c.Pivoted {
		t.Errorf("after the change over: %+v, %v", c, err)
	}
}

// noKey makes sure that the guest's definition names a secret and no key, and
// that libvirt tells nobody what it is.
func noKey(t testing.TB, m *machine, id string) {
	t.Helper()
	c := m.client(t)
	text, err := c.DomainGetXMLDesc(m.domain(t, c, id), 1) // secure
	if err != nil || !strings.Contains(text, `<auth username='debvisor'>`) || strings.Contains(text, "==<") {
		t.Errorf("the definition is %s: %v", text, err)
	}
	secrets, _, err := c.ConnectListAllSecrets(1, 0)
	if err != nil || len(secrets) != 1 {
		t.Fatalf("libvirt has the secrets %+v: %v", secrets, err)
	}
	if value, err := c.SecretGetValue(secrets[0], 0); err == nil {
		t.Errorf("libvirt shows a key of %d bytes", len(value))
	}
}

// TestAGuestOnCephMigratesWithoutCopying moves a guest between two machines
// that reach the same cluster: its disk is found there, not copied.
func TestAGuestOnCephMigratesWithoutCopying(t *testing.T) {
	t.Parallel()
	m := twoMachines(t)
	store, pool := cephPool(t, m[0].node, m[1].node)
	var hs [2]*libvirt.Hypervisor
	for i := range m {
		hs[i] = m[i].open(t).(*libvirt.Hypervisor)
		defer func() { _ = hs[i].Close() }()
	}
	data := mustCreate(t, store, pool, plugins.VolumeSpec{Format: api.FormatRaw, SizeBytes: 16 * api.MiB})
	spec := m[0].spec(t)
	spec.Disks = []plugins.DiskSpec{{Name: "data", Source: data.Source}}
	if err := hs[0].Start(t.Context(), spec); err != nil {
		t.Fatal(err)
	}
	readUntil(t, hs[0], spec.ID, "GUEST-READY")
	tell(t, hs[0], spec.ID, "echo from-here | dd of=/dev/vda conv=sync,fsync bs=512; echo wrote=$((7*11))", "wrote=77")
	last := beyond(t, hs[0], spec.ID, 0)
	a := announced(t, hs[0], spec, data.Source.Path, data.Source)
	d := plugins.Departure{ID: spec.ID, Gen: spec.Gen, DowntimeLimit: 300 * time.Millisecond}
	if sent, received := move(t, hs[0], hs[1], d, a, func() error { return nil }); sent != nil || received != nil {
		t.Fatalf("sent %v, received %v", sent, received)
	}
	if err := hs[1].Continue(t.Context(), spec.ID, spec.Gen+1); err != nil {
		t.Fatal(err)
	}
	undrifted(t, hs[1])
	beyond(t, hs[1], spec.ID, last)
	tell(t, hs[1], spec.ID, "echo 3 >/proc/sys/vm/drop_caches; echo there | dd of=/dev/vda seek=1 conv=sync,fsync bs=512; echo $(head -c 9 /dev/vda)=$((7*11))", "from-here=77")
}

// announced is a guest as the other machine expects it, whose disk is to be there.
func announced(t testing.TB, from *libvirt.Hypervisor, spec plugins.DomainSpec, disk string, to plugins.Source) plugins.Arrival {
	t.Helper()
	use, err := from.Describe(t.Context(), spec.ID)
	if err != nil {
		t.Fatal(err)
	}
	a := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Name: spec.Name, Gen: spec.Gen + 1, Files: map[string]plugins.Source{}}
	for _, f := range use.Files {
		a.Files[f.Path] = plugins.Source{Path: f.Path} // kernel and RAM disk
	}
	if _, named := a.Files[disk]; !named {
		t.Fatalf("the guest uses %+v, want %s in it", use.Files, disk)
	}
	a.Files[disk] = to
	return a
}

// wire is a stream between two machines.
func wire(t testing.TB) (a, b net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	if a, err = net.Dial("tcp", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	if b, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return a, b
}

// move migrates a guest, which commit may refuse.
func move(t testing.TB, from, to *libvirt.Hypervisor, d plugins.Departure, a plugins.Arrival, commit func() error) (sent, received error) {
	t.Helper()
	here, there := wire(t)
	defer here.Close()
	defer there.Close()
	d.Control = here
	if d.Dial == nil {
		d.Dial = func(ctx context.Context, channel string) (net.Conn, error) {
			near, far := wire(t)
			go func() { _ = to.Join(context.WithoutCancel(ctx), d.ID, channel, far) }()
			return near, nil
		}
	}
	if d.Tell == nil {
		d.Tell = func(p plugins.Progress) { t.Logf("%d of %d bytes left", p.LeftBytes, p.TotalBytes) }
	}
	d.Commit = func(context.Context, func() time.Duration) error { return commit() }
	done := make(chan error, 1)
	go func() { done <- to.Receive(context.WithoutCancel(t.Context()), a, there) }()
	sent = from.Send(t.Context(), d)
	_ = here.Close() // as the agent does
	return sent, <-done
}

func TestANamespaceThatLibvirtDoesNotKnowIsSaid(t *testing.T) {
	t.Parallel()
	m := newMachine(t)
	h := m.open(t)
	defer func() { _ = h.Close() }()
	spec := m.still(t, "web", "root")
	spec.Disks[0].Source = plugins.Source{Kind: plugins.SourceRBD, Path: plugins.RBDPath("vms", "prod", "disk"), Format: api.FormatRaw, Ceph: plugins.CephAccess{Monitors: "127.0.0.1:1"}}
	if err := h.Start(t.Context(), spec); api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "namespace prod") {
		t.Errorf("got %v, want to be told of the namespace", err)
	}
}
