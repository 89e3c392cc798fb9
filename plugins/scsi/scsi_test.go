package scsi_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
	"github.com/debvisor/debvisor/plugins/scsi"
	"github.com/debvisor/debvisor/plugins/scsi/scsitest"
)

// san is the disks that all hosts of a test see, by the path of their device.
type san struct{ disks sync.Map }

func (s *san) at(device string) *scsitest.Target {
	disk, _ := s.disks.Load(device)
	return disk.(*scsitest.Target)
}

// pool is a shared directory on a disk of its own, mounted on all hosts.
func (s *san) pool(t testing.TB) plugins.PoolSpec {
	t.Helper()
	pool := plugins.PoolSpec{Name: "san", Path: t.TempDir(), Shared: true, Device: "/dev/mapper/" + uuid.NewString()}
	if err := os.WriteFile(filepath.Join(pool.Path, dir.SharedMark), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	disk := scsitest.New(pool.Device, pool.Path)
	disk.Mount("lost", true)
	disk.Mount("other", true)
	s.disks.Store(pool.Device, disk)
	return pool
}

// store is the files of a pool, out of whose disk hosts are shut.
type store struct {
	*dir.Storage
	*scsi.Fence
}

// on is what a host has. keys is where it remembers those.
func (s *san) on(t testing.TB, host, keys string) store {
	t.Helper()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("requires qemu-img: install the Debian package qemu-utils")
	}
	files, err := dir.Open(dir.Config{})
	if err != nil {
		t.Fatal(err)
	}
	return store{files, scsi.New(scsi.Config{Dir: keys, Volumes: files, Open: func(path string, alone bool) (scsi.Device, error) {
		return s.at(path).Open(host, alone)
	}})}
}

// process is one that has a volume open, on a host.
type process struct {
	cmd  *exec.Cmd
	file string
	may  func() error // write
}

func (s *san) hold(host string) func(t testing.TB, at plugins.Source) plugintest.Holder {
	return func(t testing.TB, at plugins.Source) plugintest.Holder {
		t.Helper()
		p := &process{cmd: opened(t, at.Path), file: at.Path}
		p.may = func() error {
			disk := (*scsitest.Target)(nil)
			s.disks.Range(func(_, one any) bool {
				if one := one.(*scsitest.Target); one.Holds(at.Path) {
					disk = one
				}
				return disk == nil
			})
			return disk.Write(host)
		}
		return p
	}
}

// Write goes to the file once the disk has taken it. No process that is born meanwhile gets
// the file: it would be seen to have it open.
func (p *process) Write(text string) error {
	if err := p.may(); err != nil {
		return err
	}
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f, err := os.OpenFile(p.file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = f.WriteString(text)
	return err
}

func (p *process) Read() (string, error) {
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	f, err := os.Open(p.file)
	if err != nil {
		return "", err
	}
	defer f.Close()
	head := make([]byte, 64)
	n, err := f.Read(head)
	return string(head[:n]), err
}

func (p *process) StandStill() { _ = p.cmd.Process.Signal(syscall.SIGSTOP) }
func (p *process) GoOn()       { _ = p.cmd.Process.Signal(syscall.SIGCONT) }

func TestPoolsOnASharedDiskKeepTheContractOfFencing(t *testing.T) {
	t.Parallel()
	s := &san{}
	kind := plugintest.Directories()
	kind.New = s.pool
	plugintest.HostFencing(t, kind, func(t testing.TB) (lost, other plugintest.FencingHost) {
		return plugintest.FencingHost{Store: s.on(t, "lost", t.TempDir()), Hold: s.hold("lost")},
			plugintest.FencingHost{Store: s.on(t, "other", t.TempDir()), Hold: s.hold("other")}
	})
}

// shutOut has one host of a pool shut the other one out, with a guest.
func shutOut(t *testing.T, s *san, pool plugins.PoolSpec, lost, other store) {
	t.Helper()
	v, err := lost.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB})
	if err != nil {
		t.Fatal(err)
	}
	s.hold("lost")(t, v.Source)
	held, err := lost.Holders(t.Context(), pool, []string{v.ID})
	if err == nil {
		err = other.ShutOut(t.Context(), pool, nil, held[v.ID])
	}
	if err != nil || len(held[v.ID]) != 1 {
		t.Fatalf("%v: %v", held, err)
	}
}

// TestAHostThatWasShutOutComesBackOnceItHasLetGo: neither its file system nor its guests of
// before may write again, whatever becomes of its agent.
func TestAHostThatWasShutOutComesBackOnceItHasLetGo(t *testing.T) {
	t.Parallel()
	s, keys := &san{}, t.TempDir()
	pool := s.pool(t)
	lost, other := s.on(t, "lost", keys), s.on(t, "other", t.TempDir())
	disk := s.at(pool.Device)
	shutOut(t, s, pool, lost, other)
	was := disk.Keys()
	for range 2 {
		if e := api.AsError(lost.Enter(t.Context(), pool)); e == nil || !strings.Contains(e.Message, "was fenced") ||
			!strings.Contains(e.Next, "unmount") {
			t.Errorf("a host that was shut out: %v", e)
		}
		if err := lost.CheckFencing(t.Context(), pool); err == nil {
			t.Error("it could shut out others")
		}
		if disk.Write("lost") == nil || len(disk.Keys()) != 1 {
			t.Errorf("it has a key again: %v", disk.Keys())
		}
		lost = s.on(t, "lost", keys) // its agent begins anew
	}
	disk.Mount("lost", false)
	if err := lost.Enter(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	if err := disk.Write("lost"); err != nil {
		t.Errorf("it has let go, and may not write: %v", err)
	}
	if now := disk.Keys(); now["lost"] == 0 || now["lost"] == was["lost"] || now["other"] != was["other"] {
		t.Errorf("keys were %v, and are %v", was, now)
	}
}

// TestAHostWithoutAKeyGetsNoneOnceSomebodyWasShutOut: it may have lost what it remembered.
func TestAHostWithoutAKeyGetsNoneOnceSomebodyWasShutOut(t *testing.T) {
	t.Parallel()
	s := &san{}
	pool := s.pool(t)
	shutOut(t, s, pool, s.on(t, "lost", t.TempDir()), s.on(t, "other", t.TempDir()))
	forgetful := s.on(t, "lost", t.TempDir())
	if err := forgetful.Enter(t.Context(), pool); err == nil || s.at(pool.Device).Keys()["lost"] != 0 {
		t.Errorf("got %v, and the keys %v", err, s.at(pool.Device).Keys())
	}
}

// TestTheReservationOutlivesTheHostThatMadeIt: that is why it is one of all registrants.
func TestTheReservationOutlivesTheHostThatMadeIt(t *testing.T) {
	t.Parallel()
	s := &san{}
	pool := s.pool(t)
	disk := s.at(pool.Device)
	disk.Mount("third", true)
	if err := s.on(t, "third", t.TempDir()).Enter(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	shutOut(t, s, pool, s.on(t, "lost", t.TempDir()), s.on(t, "other", t.TempDir()))
	disk.Unregister("other")
	for range 2 {
		if err := disk.Write("lost"); err == nil {
			t.Error("who was shut out writes, once the host has gone that did it")
		}
	}
	if err := disk.Write("third"); err != nil {
		t.Error(err)
	}
}

func TestWhatCannotShutHostsOutIsRefusedInWords(t *testing.T) {
	t.Parallel()
	s := &san{}
	pool := s.pool(t)
	disk, h := s.at(pool.Device), s.on(t, "other", t.TempDir())
	want := func(words string, err error) {
		t.Helper()
		if e := api.AsError(err); e == nil || e.Code != api.CodeUnavailable || !strings.Contains(e.Error(), words) {
			t.Errorf("got %v, want %q", err, words)
		}
	}
	elsewhere := pool
	elsewhere.Path = t.TempDir()
	want("is not on device", h.CheckFencing(t.Context(), elsewhere))
	if err := h.CheckFencing(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	foreign := "00000000000000aa.00000000.12345678.1.1"
	want("is not the disk", h.ShutOut(t.Context(), pool, nil, []string{foreign}))
	if err := h.ShutOut(t.Context(), pool, nil, []string{"; rm"}); api.CodeOf(err) != api.CodeInvalid {
		t.Errorf("what is no name: %v", err)
	}
	disk.Reserve("other", scsitest.RegistrantsOnly)
	want("other software, such as fence_scsi, has reserved it", h.CheckFencing(t.Context(), pool))
	lost := s.on(t, "lost", t.TempDir())
	want("still mounted", lost.CheckFencing(t.Context(), pool))
	disk.Silence(true)
	want("no path", h.CheckFencing(t.Context(), pool))
	if err := h.Enter(t.Context(), pool); err != nil {
		t.Errorf("a disk that does not answer has shut nobody out: %v", err)
	}
	file := pool
	file.Device = filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file.Device, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	want("not a block device", scsi.New(scsi.Config{}).CheckFencing(t.Context(), file))
}
