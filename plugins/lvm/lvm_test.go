//go:build !race

package lvm_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/lvm"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

const group = "vg0"

// host has what a kernel without device-mapper cannot give: the tests below run
// in it once more.
func host() lab.Host {
	return lab.Host{
		Modules:  []string{"dm-mod", "dm-thin-pool", "dm-snapshot"},
		Programs: []string{"lvm", "thin_check", "thin_delta", "dmsetup", "qemu-img", "qemu-io", "prlimit"},
		Files: map[string][]byte{ // no udev makes and awaits its devices
			"/etc/lvm/lvm.conf": []byte("activation {\n udev_sync = 0\n udev_rules = 0\n monitoring = 0\n mlock_filter = [ \"-\" ]\n reserved_memory = 256\n}\nbackup {\n backup = 0\n archive = 0\n}\nglobal {\n use_lvmpolld = 0\n}\n"),
		},
		DiskBytes: []int64{6 << 30}, MemoryMiB: 768, Timeout: 18 * time.Minute,
	}
}

func must(t testing.TB, args ...string) []byte {
	t.Helper()
	out, err := exec.Command("lvm", args...).Output()
	if err != nil {
		said := ""
		if exit, ok := err.(*exec.ExitError); ok {
			said = string(exit.Stderr)
		}
		t.Fatalf("lvm %s: %v: %s", strings.Join(args, " "), err, said)
	}
	return out
}

// idle are thin pools that no test uses any more: to make one takes some seconds here.
var idle = make(chan string, 64)

// thinPool is an empty thin pool of a test alone.
func thinPool(t testing.TB) plugins.PoolSpec {
	t.Helper()
	var name string
	select {
	case name = <-idle:
	default:
		name = "t" + strings.ReplaceAll(uuid.NewString(), "-", "")[:12]
		must(t, "lvcreate", "-qq", "--type", "thin-pool", "--size", "160M", "--poolmetadatasize", "4M", "--poolmetadataspare", "n", "--name", name, group)
	}
	pool := plugins.PoolSpec{Name: name, LVM: &api.LVMPool{VolumeGroup: group, ThinPool: name}}
	t.Cleanup(func() {
		if !t.Failed() {
			lose(t, pool)
			idle <- name
		}
	})
	return pool
}

// lose removes every volume of a thin pool.
func lose(t testing.TB, pool plugins.PoolSpec) {
	t.Helper()
	must(t, "lvremove", "-qq", "--yes", "--select", "pool_lv="+pool.LVM.ThinPool, group)
}

// list is every volume of a thin pool.
func list(t testing.TB, pool plugins.PoolSpec) []string {
	t.Helper()
	var answer struct {
		Report []struct {
			LV []struct {
				Name string `json:"lv_name"`
			} `json:"lv"`
		} `json:"report"`
	}
	if err := json.Unmarshal(must(t, "lvs", "--reportformat", "json", "-o", "lv_name", "--select", "pool_lv="+pool.LVM.ThinPool, group), &answer); err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, r := range answer.Report {
		for _, lv := range r.LV {
			out = append(out, lv.Name)
		}
	}
	return out
}

func kind() plugintest.PoolKind {
	return plugintest.PoolKind{
		Devices: true, Slow: true, New: thinPool, Left: list, Images: 1, Clones: 3,
		Cloned: func(clones int) int { return 1 + clones },
		Lose:   lose,
	}
}

func open(t testing.TB) *lvm.Storage {
	t.Helper()
	s, err := lvm.Open(lvm.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func write(t testing.TB, at plugins.Source, text string) {
	t.Helper()
	file := filepath.Join(t.TempDir(), "text")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("qemu-io", "--image-opts", "-c", "write -s "+file+" 0 512", at.ImageOptions()).CombinedOutput()
	if err != nil {
		t.Fatalf("write to %s: %v: %s", at.Path, err, out)
	}
}

func read(t testing.TB, at plugins.Source) string {
	t.Helper()
	f, err := os.Open(at.Path)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	head := make([]byte, 512)
	if _, err := f.Read(head); err != nil {
		t.Fatal(err)
	}
	return string(head)
}

func made(t testing.TB, s *lvm.Storage, pool plugins.PoolSpec, bytes int64) plugins.Stored {
	t.Helper()
	v, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: bytes})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func extents(t *testing.T) {
	s, pool := open(t), thinPool(t)
	v := made(t, s, pool, 5*api.MiB)
	if v.SizeBytes != 8*api.MiB {
		t.Errorf("a volume of 5 MiB has %d bytes, want two extents", v.SizeBytes)
	}
	if v, err := s.GrowVolume(t.Context(), pool, v.ID, 9*api.MiB); err != nil || v.SizeBytes != 12*api.MiB {
		t.Errorf("grown to 9 MiB: %+v, %v", v, err)
	}
	write(t, v.Source, strings.Repeat("x", 512))
	listed, err := s.List(t.Context(), pool)
	if err != nil || len(listed) != 1 || listed[0].UsedBytes < 32*api.KiB || listed[0].UsedBytes > api.MiB {
		t.Errorf("List: %+v, %v; want one that takes a chunk", listed, err)
	}
	status, err := s.Status(t.Context(), pool)
	if err != nil || status.TotalBytes != 160*api.MiB || status.FreeBytes >= status.TotalBytes || status.FreeBytes < 150*api.MiB {
		t.Errorf("Status: %+v, %v", status, err)
	}
}

func inactive(t *testing.T) {
	s, pool := open(t), thinPool(t)
	v := made(t, s, pool, 4*api.MiB)
	write(t, v.Source, "kept")
	one := uuid.NewString()
	if err := s.TakeDisk(t.Context(), plugins.DiskSpec{Name: "root", Source: v.Source}, one); err != nil {
		t.Fatal(err)
	}
	moment := v.Source
	moment.Path = "/dev/" + group + "/vm-" + one + "-" + v.ID
	for _, lv := range []string{v.Source.Path, moment.Path} {
		must(t, "lvchange", "-qq", "--activate", "n", lv)
	}
	listed, err := s.List(t.Context(), pool)
	if err != nil || len(listed) != 1 || listed[0].Damage != "" {
		t.Fatalf("List: %+v, %v", listed, err)
	}
	for _, device := range []plugins.Source{v.Source, moment} {
		if got := read(t, device); !strings.HasPrefix(got, "kept") {
			t.Errorf("%s begins with %.10q", device.Path, got)
		}
	}
}

func foreign(t *testing.T) {
	s, pool := open(t), thinPool(t)
	must(t, "lvcreate", "-qq", "--thinpool", pool.LVM.ThinPool, "--virtualsize", "8M", "--name", "volume-of-"+pool.Name, group)
	must(t, "lvcreate", "-qq", "--thinpool", pool.LVM.ThinPool, "--virtualsize", "8M", "--name", "new-"+uuid.NewString(), group) // young
	if _, err := s.Status(t.Context(), pool); err != nil {
		t.Fatal(err)
	}
	if listed, err := s.List(t.Context(), pool); err != nil || len(listed) != 0 || len(list(t, pool)) != 2 {
		t.Errorf("List: %+v, %v; the pool has %v", listed, err, list(t, pool))
	}
}

func full(t *testing.T) {
	s, pool := open(t), thinPool(t)
	big := made(t, s, pool, 200*api.MiB)
	out, err := exec.Command("qemu-io", "--image-opts", "-c", "write -P 7 0 150M", big.Source.ImageOptions()).CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	status, err := s.Status(t.Context(), pool)
	if err != nil || status.FreeBytes > 12*api.MiB {
		t.Errorf("Status: %+v, %v", status, err)
	}
	pool.ReserveBytes = 16 * api.MiB
	_, err = s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: 4 * api.MiB})
	if api.CodeOf(err) != api.CodeLimit {
		t.Errorf("a volume in a pool that is full: %v", err)
	}
}

// unzeroed: what a copy leaves out would read as whatever lay there. Volumes that are there go on.
func unzeroed(t *testing.T) {
	s, pool := open(t), thinPool(t)
	made(t, s, pool, api.MiB)
	at := group + "/" + pool.LVM.ThinPool
	must(t, "lvchange", "-qq", "--zero", "n", at)
	_, err := s.CreateVolume(t.Context(), pool, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB})
	if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(api.AsError(err).Next, "lvchange --zero y "+at) {
		t.Errorf("got %v, want CodeUnavailable with the next step", err)
	}
	if all, err := s.List(t.Context(), pool); err != nil || len(all) != 1 {
		t.Errorf("got %+v, %v, want the volume that was there", all, err)
	}
	must(t, "lvchange", "-qq", "--zero", "y", at)
}

func absent(t *testing.T) {
	s, pool := open(t), thinPool(t)
	for name, at := range map[string]api.LVMPool{"group": {VolumeGroup: "absent", ThinPool: "t"}, "thin pool": {VolumeGroup: group, ThinPool: "absent"}} {
		spec := pool
		spec.LVM = &at
		_, err := s.Status(t.Context(), spec)
		_, err2 := s.CreateVolume(t.Context(), spec, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatRaw, SizeBytes: api.MiB})
		for _, err := range []error{err, err2} {
			if e := api.AsError(err); api.CodeOf(err) != api.CodeUnavailable || e.Next == "" {
				t.Errorf("without the %s: %v, want CodeUnavailable with the next step", name, err)
			}
		}
	}
}

func between(t *testing.T) {
	s, pool := open(t), thinPool(t)
	file := plugins.Source{Path: filepath.Join(t.TempDir(), "disk.qcow2"), Format: api.FormatQCOW2}
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", file.Format, file.Path, "16M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	write(t, file, "from a file")
	here := plugins.Stored{Kind: api.KindVolume, ID: uuid.NewString(), SizeBytes: 16 * api.MiB, Source: file}
	there, err := s.CopyVolume(t.Context(), pool, plugins.VolumeSpec{ID: here.ID, Format: api.FormatQCOW2}, here, nil)
	if err != nil {
		t.Fatal(err)
	}
	if got := read(t, there.Source); there.SizeBytes != here.SizeBytes || !strings.HasPrefix(got, "from a file") {
		t.Errorf("%+v begins with %.20q", there, got)
	}
	if there.Source.Path != fmt.Sprintf("/dev/%s/volume-%s", group, here.ID) {
		t.Errorf("its source is %s", there.Source.Path)
	}
}
