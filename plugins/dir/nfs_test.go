//go:build lab && !race

package dir_test

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// What the server offers, on a file system of its own.
const (
	served      = "/srv/served"
	servedBytes = 512 << 20
)

// Flags of an export, from include/uapi/linux/nfsd/export.h.
const (
	exportSquashesRoot = 0x0004
	exportChecksNoTree = 0x0400
	exportIsTheRoot    = 0x2000 // fsid=0
)

func run(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}

// put writes to the kernel's configuration.
func put(t testing.TB, path, text string) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err == nil {
		_, err = f.WriteString(text)
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		t.Fatalf("write %q to %s: %v", text, path, err)
	}
}

// nfsd starts the server of Debian's kernel.
func nfsd(t testing.TB) {
	t.Helper()
	run(t, "mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", "/dev/vda")
	for _, path := range []string{served, "/var/lib/nfs/v4recovery"} { // the second is where it remembers its clients
		if err := os.MkdirAll(path, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	run(t, "mount", "-t", "ext4", "/dev/vda", served)
	run(t, "mount", "-t", "nfsd", "nfsd", "/proc/fs/nfsd")
	for _, set := range []struct{ name, text string }{
		{"versions", "-2 -3 +4 +4.1 +4.2"}, {"nfsv4leasetime", "10"}, {"nfsv4gracetime", "10"},
		{"portlist", "tcp 2049"}, {"threads", "4"}, {"v4_end_grace", "Y"},
	} {
		put(t, "/proc/fs/nfsd/"+set.name, set.text+"\n")
	}
}

// caches are the server's in the network of this thread. Below /proc/net are those of the process's first
// one, which may have become a node.
const caches = "/proc/thread-self/net/rpc/"

// export offers the server's directory to a node. The kernel is told what nfs-utils would
// tell it when it asks.
func export(t testing.TB, name, address string, flags int) {
	t.Helper()
	until := time.Now().Add(24 * time.Hour).Unix()
	put(t, caches+"auth.unix.ip/channel", fmt.Sprintf("nfsd %s %d %s\n", address, until, name))
	put(t, caches+"nfsd.export/channel", fmt.Sprintf("%s %s %d %d 65534 65534 0\n", name, served, until, flags|exportChecksNoTree|exportIsTheRoot))
	put(t, caches+"nfsd.fh/channel", fmt.Sprintf("%s 1 \\x00000000 %d %s\n", name, until, served))
}

// node is a pool on the server as another machine has it mounted: this kernel is a client of
// its own in each network.
func node(t testing.TB, number, flags int) plugins.PoolSpec {
	t.Helper()
	name, here, there := fmt.Sprintf("node%d", number), fmt.Sprintf("10.9.%d.1", number), fmt.Sprintf("10.9.%d.2", number)
	export(t, name, there, flags)
	path := filepath.Join("/srv", name)
	if err := os.MkdirAll(path, 0o755); err != nil {
		t.Fatal(err)
	}
	ended, linked := make(chan error), make(chan struct{})
	go func() {
		runtime.LockOSThread() // for good: the thread ends with this
		ended <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNET | unix.CLONE_NEWUTS); err != nil {
				return err
			}
			if err := unix.Sethostname([]byte(name)); err != nil {
				return err
			}
			for _, args := range [][]string{
				{"link", "set", "lo", "up"},
				{"link", "add", "eth0", "type", "veth", "peer", "name", name, "netns", "1"},
				{"address", "add", there + "/24", "dev", "eth0"}, {"link", "set", "eth0", "up"},
			} {
				if out, err := exec.Command("ip", args...).CombinedOutput(); err != nil {
					return fmt.Errorf("ip %v: %w: %s", args, err, out)
				}
			}
			return nil
		}()
		<-linked // else the client waits before it tries again
		ended <- unix.Mount(here+":/", path, "nfs4", 0, "vers=4.2,hard,addr="+here+",clientaddr="+there)
	}()
	if err := <-ended; err != nil {
		t.Fatal(err)
	}
	run(t, "ip", "address", "add", here+"/24", "dev", name)
	run(t, "ip", "link", "set", name, "up")
	close(linked)
	if err := <-ended; err != nil {
		t.Fatalf("mount %s: %v", path, err)
	}
	return plugins.PoolSpec{Name: "nfs", Path: path, Shared: true}
}

// TestPoolsLieOnNFS has Debian's kernel serve a directory to several nodes, as NFS 4.2: in a machine
// of its own, since this one's kernel may know no NFS.
func TestPoolsLieOnNFS(t *testing.T) {
	if !lab.OnHost() {
		t.Parallel()
		lab.Host{
			Modules:   []string{"nfsd", "nfsv4", "veth"},
			Programs:  []string{"mkfs.ext4", "ip", "qemu-img", "qemu-io", "prlimit"},
			DiskBytes: []int64{servedBytes},
		}.Retest(t, "^TestPoolsLieOnNFS$")
		return
	}
	nfsd(t)
	s := &sharing{one: node(t, 1, 0), two: node(t, 2, 0), here: open(t).(*dir.Storage), there: open(t).(*dir.Storage)}
	if err := os.Setenv("TMPDIR", s.one.Path); err != nil { // where the pools of other tests lie
		t.Fatal(err)
	}
	t.Run("WhileAllIsWell", func(t *testing.T) {
		for name, run := range map[string]func(*testing.T){
			"Stages":                  TestStagesKeepTheirContract,
			"AKilledProcess":          TestWhatAKilledProcessWasMakingIsRemoved,
			"ANodeSeesWhatOthersDid":  s.seen,
			"AVolumeHasOneUser":       s.locked,
			"NodesMakeOneThingAtOnce": s.atOnce,
			"WhatOthersMakeIsLeft":    s.leftAlone,
		} {
			t.Run(name, run)
		}
	})
	t.Run("AFullServerIsSaid", s.full)
	t.Run("AServerThatIsAwayHoldsNobodyUp", s.away)
	t.Run("RootMayNotWrite", func(t *testing.T) {
		_, err := s.there.Status(t.Context(), node(t, 3, exportSquashesRoot))
		if e := api.AsError(err); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(e.Next, "no_root_squash") {
			t.Errorf("got %v, want what the server has to allow", err)
		}
	})
}

// sharing is a pool as two nodes have it mounted, each with its own agent.
type sharing struct {
	one, two    plugins.PoolSpec
	here, there *dir.Storage
}

func ids(stored []plugins.Stored) (out []string) {
	for _, one := range stored {
		out = append(out, one.ID)
	}
	return out
}

// seen: a client of NFS believes for a while what it has seen in a directory, and the other node has
// looked just before.
func (s *sharing) seen(t *testing.T) {
	spec := plugins.VolumeSpec{ID: uuid.NewString(), SizeBytes: 16 * api.MiB, Format: api.FormatQCOW2}
	lists := func(want bool) {
		t.Helper()
		listed, err := s.there.List(t.Context(), s.two)
		if err != nil || slices.Contains(ids(listed), spec.ID) != want {
			t.Errorf("the other node lists %v, %v; the volume is there: %t", ids(listed), err, want)
		}
	}
	lists(false)
	if _, err := s.there.Volume(t.Context(), s.two, spec.ID); api.CodeOf(err) != api.CodeNotFound {
		t.Fatalf("a volume that nobody made: %v", err)
	}
	made, err := s.here.CreateVolume(t.Context(), s.one, spec)
	if err != nil {
		t.Fatal(err)
	}
	write(t, made.Source, "from one node")
	found, err := s.there.Volume(t.Context(), s.two, spec.ID)
	if err != nil {
		t.Fatalf("the other node does not see the volume: %v", err)
	}
	lists(true)
	if got := read(t, found.Source); !strings.HasPrefix(got, "from one node") {
		t.Errorf("the other node reads %.20q", got)
	}
	write(t, found.Source, "and back")
	if _, err := s.there.GrowVolume(t.Context(), s.two, spec.ID, 32*api.MiB); err != nil {
		t.Error(err)
	}
	if again, err := s.here.Volume(t.Context(), s.one, spec.ID); err != nil || again.SizeBytes != 32*api.MiB {
		t.Errorf("after it was grown: %+v, %v", again, err)
	}
	if got := read(t, made.Source); !strings.HasPrefix(got, "and back") {
		t.Errorf("the first node reads %.20q", got)
	}
	if err := s.here.DeleteVolume(t.Context(), s.one, spec.ID); err != nil {
		t.Error(err)
	}
	lists(false)
}

// user is a program that has a volume open as a guest has its disk.
type user struct {
	*exec.Cmd
	in  io.Writer
	out *bufio.Reader
}

func use(t *testing.T, at plugins.Source) *user {
	t.Helper()
	u := &user{Cmd: exec.CommandContext(t.Context(), "qemu-io", "-t", "none", "-f", at.Format, at.Path)}
	in, err := u.StdinPipe()
	out, err2 := u.StdoutPipe()
	u.Stderr = u.Stdout
	if err = errors.Join(err, err2); err == nil {
		err = u.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	u.in, u.out = in, bufio.NewReader(out)
	if got := u.do(t, "read 0 512"); !strings.Contains(got, "read 512/512") {
		t.Fatalf("a volume cannot be used: %s", got)
	}
	return u
}

// do is the first line that the program answers. What succeeded has a second one, of its speed.
func (u *user) do(t *testing.T, command string) string {
	t.Helper()
	_, err := io.WriteString(u.in, command+"\n")
	line := ""
	if err == nil {
		line, err = u.out.ReadString('\n')
	}
	if err == nil && strings.Contains(line, " bytes at offset ") {
		_, err = u.out.ReadString('\n')
	}
	if err != nil {
		t.Fatalf("%s: %v", command, err)
	}
	return line
}

func (u *user) kill(t *testing.T) {
	t.Helper()
	if err := u.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = u.Wait()
}

// locked: QEMU locks the images that it has open, and the server tells the other node.
func (s *sharing) locked(t *testing.T) {
	made := volume(t, s.here, s.one)
	guest := use(t, made.Source)
	if _, err := s.there.GrowVolume(t.Context(), s.two, made.ID, api.GiB); err == nil || !strings.Contains(err.Error(), "lock") {
		t.Errorf("a volume that a guest of the other node has open is grown: %v", err)
	}
	guest.kill(t)
	if _, err := s.there.GrowVolume(t.Context(), s.two, made.ID, api.GiB); err != nil {
		t.Errorf("the volume is not free once its user was killed: %v", err)
	}
}

// atOnce has both nodes import one image, make one volume of it, and clone that.
func (s *sharing) atOnce(t *testing.T) {
	content := plugintest.QCOW2(uint64(16*api.MiB), nil)
	sum := sha256.Sum256(content)
	image := plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SHA256: hex.EncodeToString(sum[:]), SizeBytes: int64(len(content))}
	source := plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, Image: image.ID}
	clones := make([]plugins.Stored, 4)
	var all sync.WaitGroup
	for i := range clones {
		store, pool := s.here, s.one
		if i%2 == 1 {
			store, pool = s.there, s.two
		}
		all.Go(func() {
			_, err := store.ImportImage(t.Context(), pool, image, bytes.NewReader(content))
			if err == nil {
				_, err = store.CreateVolume(t.Context(), pool, source)
			}
			if err == nil {
				clones[i], err = store.CloneVolume(t.Context(), pool, source.ID, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2})
			}
			if err != nil {
				t.Errorf("maker %d: %v", i, err)
			}
		})
	}
	all.Wait()
	if t.Failed() {
		return
	}
	if err := s.there.DeleteVolume(t.Context(), s.two, source.ID); err != nil {
		t.Error(err)
	}
	for i, clone := range clones {
		if got := read(t, clone.Source); !strings.HasPrefix(got, "first sector of the disk") {
			t.Errorf("clone %d begins with %.20q", i, got)
		}
	}
	if err := s.here.DeleteImage(t.Context(), s.one, image.ID); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("the image below clones of both nodes was deleted: %v", err)
	}
}

// during calls do once, when it is read, and then reads on.
type during struct {
	io.Reader
	do func()
}

func (d *during) Read(p []byte) (int, error) {
	if d.do != nil {
		d.do()
		d.do = nil
	}
	return d.Reader.Read(p)
}

// imported brings a raw image into the pool, while do happens.
func (s *sharing) imported(t *testing.T, content []byte, do func()) error {
	t.Helper()
	sum := sha256.Sum256(content)
	_, err := s.here.ImportImage(t.Context(), s.one, plugins.ImageSpec{
		ID: uuid.NewString(), Format: api.FormatRaw, SHA256: hex.EncodeToString(sum[:]), SizeBytes: int64(len(content)),
	}, &during{bytes.NewReader(content), do})
	return err
}

// leftAlone: what a process was making is removed once that has ended, and not before, on whatever
// node.
func (s *sharing) leftAlone(t *testing.T) {
	err := s.imported(t, make([]byte, api.MiB), func() {
		if _, err := s.there.Status(t.Context(), s.two); err != nil {
			t.Error(err)
		}
	})
	if err != nil {
		t.Errorf("an import while another node looks at the pool: %v", err)
	}
}

// full: the space is taken while an image arrives that had room.
func (s *sharing) full(t *testing.T) {
	filler := filepath.Join(served, "filler")
	err := s.imported(t, make([]byte, 8*api.MiB), func() {
		f, err := os.Create(filler)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		for piece := int64(64 * api.MiB); piece >= 4096; piece /= 2 {
			for err = nil; err == nil; {
				end, _ := f.Seek(0, io.SeekEnd)
				err = unix.Fallocate(int(f.Fd()), 0, end, piece)
			}
		}
	})
	if e := api.AsError(err); api.CodeOf(err) != api.CodeLimit || e.Next == "" {
		t.Errorf("an image for which there is no space any more: %v", err)
	}
	status, err := s.there.Status(t.Context(), s.two)
	if err != nil || status.FreeBytes > api.MiB {
		t.Errorf("the other node sees %+v, %v", status, err)
	}
	if err := os.Remove(filler); err != nil {
		t.Fatal(err)
	}
	if err := s.imported(t, make([]byte, 8*api.MiB), nil); err != nil {
		t.Errorf("once there is space again: %v", err)
	}
}

// away: whoever asks a server that is gone is told so in time, and what waits for it can be killed.
// The server gives the locks of a lost node back, whose guests write no more should it return.
func (s *sharing) away(t *testing.T) {
	made := volume(t, s.there, s.two)
	guest := use(t, made.Source)
	run(t, "ip", "link", "set", "node2", "down")
	begun := time.Now()
	var all sync.WaitGroup
	for name, ask := range map[string]func() error{
		"Status": func() error { _, err := s.there.Status(t.Context(), s.two); return err },
		"List":   func() error { _, err := s.there.List(t.Context(), s.two); return err },
		"Delete": func() error { return s.there.DeleteVolume(t.Context(), s.two, made.ID) },
	} {
		all.Go(func() {
			if err := ask(); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "is not responding") {
				t.Errorf("%s: got %v", name, err)
			}
		})
	}
	all.Go(func() {
		if _, err := plugins.RunProgram(t.Context(), time.Second, nil, "qemu-img", "check", "-U", "-f", made.Source.Format, made.Source.Path); err == nil {
			t.Error("qemu-img has read from a server that is gone")
		}
	})
	all.Wait()
	t.Logf("that the server does not answer was said after %v", time.Since(begun))
	s.eventually(t, "the volume of the lost node", func() error {
		_, err := s.here.GrowVolume(t.Context(), s.one, made.ID, api.GiB)
		return err
	})
	t.Logf("its volume was free after %v", time.Since(begun))
	run(t, "ip", "link", "set", "node2", "up")
	s.eventually(t, "the pool on the node that is back", func() error {
		_, err := s.there.Status(t.Context(), s.two)
		return err
	})
	if got := guest.do(t, "write 0 512"); !strings.Contains(got, "write failed") {
		t.Errorf("a guest that has lost its lock writes: %s", got)
	}
	guest.kill(t)
	if err := s.there.DeleteVolume(t.Context(), s.two, made.ID); err != nil {
		t.Error(err)
	}
	t.Logf("all was well again after %v", time.Since(begun))
}

// eventually tries until it succeeds.
func (s *sharing) eventually(t *testing.T, what string, try func() error) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for begun := time.Now(); ; <-tick.C {
		err := try()
		if err == nil {
			return
		}
		if time.Since(begun) > 2*time.Minute {
			t.Fatalf("%s cannot be used: %v", what, err)
		}
	}
}
