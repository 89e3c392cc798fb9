//go:build lab && !race

package scsi_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/scsi"
)

const (
	targets  = "/sys/kernel/config/target"
	lunBytes = 32 << 20
)

// put writes to the kernel's configuration.
func put(t testing.TB, path, text string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func run(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %v: %v: %s", name, args, err, out)
	}
}

// lun has the kernel's own target offer one disk to so many initiators, and returns the device of
// each: hosts of a SAN, as far as the disk can tell.
func lun(t testing.TB, initiators int) []string {
	t.Helper()
	disk := targets + "/core/fileio_0/lun"
	put(t, "/tmp/lun", "")
	if err := os.Truncate("/tmp/lun", lunBytes); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{"/var/target/pr", disk} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			t.Fatal(err)
		}
	}
	put(t, disk+"/control", fmt.Sprintf("fd_dev_name=/tmp/lun,fd_dev_size=%d", lunBytes))
	put(t, disk+"/wwn/vpd_unit_serial", "debvisor-0001")
	put(t, disk+"/enable", "1")
	var out []string
	for i := range initiators {
		port := fmt.Sprintf("%s/loopback/naa.500140500000000%d/tpgt_1", targets, i)
		if err := os.MkdirAll(port, 0o755); err != nil {
			t.Fatal(err)
		}
		put(t, port+"/nexus", fmt.Sprintf("naa.600140500000000%d", i))
		if err := os.Mkdir(port+"/lun/lun_0", 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(disk, port+"/lun/lun_0/disk"); err != nil {
			t.Fatal(err)
		}
		out = append(out, appeared(t, out))
	}
	return out
}

// appeared is the disk that has come since.
func appeared(t testing.TB, before []string) string {
	t.Helper()
	look := time.NewTicker(50 * time.Millisecond)
	defer look.Stop()
	for began := time.Now(); time.Since(began) < 30*time.Second; <-look.C {
		all, err := filepath.Glob("/dev/sd?")
		if err != nil {
			t.Fatal(err)
		}
		if len(all) == len(before)+1 {
			return all[len(all)-1]
		}
	}
	t.Fatal("the kernel shows no disk")
	return ""
}

// write changes a part of a disk that is behind its file system, past all caches.
func write(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|syscall.O_SYNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(make([]byte, 4096), lunBytes-1<<20)
	return errors.Join(err, f.Close())
}

// mounted is a pool on a disk, as one host has it.
func mounted(t testing.TB, device, path, options string) plugins.PoolSpec {
	t.Helper()
	if err := os.MkdirAll(path, 0o755); err != nil {
		t.Fatal(err)
	}
	run(t, "mount", "-t", "ext4", "-o", options, device, path)
	return plugins.PoolSpec{Name: "san", Path: path, Shared: true, Device: device}
}

const mapped = "/dev/mapper/san"

// san4 is a disk with four initiators and a file system. The first two are paths of a multipath map.
func san4(t testing.TB) []string {
	t.Helper()
	run(t, "mount", "-t", "configfs", "configfs", "/sys/kernel/config")
	disks := lun(t, 4)
	run(t, "dmsetup", "create", "--noudevsync", "san", "--table",
		fmt.Sprintf("0 %d multipath 0 0 1 1 round-robin 0 2 1 %s 1 %s 1", lunBytes/512, disks[0], disks[1]))
	run(t, "dmsetup", "mknodes")
	run(t, "mkfs.ext4", "-q", "-E", "nodiscard,lazy_itable_init=0,lazy_journal_init=0", mapped, "28M")
	return disks
}

// TestTheKernelShutsHostsOut has Debian's kernel offer a disk to four initiators, and speaks to it as
// to one of hardware. The host that is lost has two paths to it, and a multipath map.
func TestTheKernelShutsHostsOut(t *testing.T) {
	if !lab.OnHost() {
		t.Parallel()
		lab.Host{
			Modules:  []string{"sd_mod", "configfs", "target_core_mod", "target_core_file", "tcm_loop", "dm-mod", "dm-multipath", "dm-round-robin"},
			Programs: []string{"mkfs.ext4", "dmsetup"}, DiskBytes: []int64{1 << 20}, Timeout: 5 * time.Minute,
		}.Retest(t, "^TestTheKernelShutsHostsOut$")
		return
	}
	disks := san4(t)
	pool := mounted(t, mapped, "/tmp/lost", "rw,noatime")
	file := filepath.Join(pool.Path, "volume")
	if err := os.WriteFile(file, []byte("first"), 0o600); err != nil {
		t.Fatal(err)
	}
	syscall.Sync()
	host := func() *scsi.Fence {
		return scsi.New(scsi.Config{Dir: t.TempDir(), Volumes: oneFile{}, Open: scsi.OpenWithoutAbort})
	}
	lost, other := host(), host()
	guest := opened(t, file)
	held, err := lost.Holders(t.Context(), pool, []string{"volume"})
	if err != nil || len(held["volume"]) != 1 {
		t.Fatalf("a file that is open once is held by %v, %v", held, err)
	}
	for _, disk := range disks {
		if err := write(disk); err != nil {
			t.Errorf("nobody was shut out, and %s cannot be written to: %v", disk, err)
		}
	}

	missesAPath(t, lost, pool, disks[1], held["volume"][0])
	there := mounted(t, disks[2], "/tmp/other", "ro,noload")
	understands(t, disks[3])
	within, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := other.ShutOut(within, there, nil, held["volume"]); err != nil {
		t.Fatal(err)
	}
	for i, may := range []bool{false, false, true, false} { // the last one never had a key
		if err := write(disks[i]); (err == nil) != may {
			t.Errorf("path %d: got %v, want that it may write: %v", i, err, may)
		}
	}
	if err := other.ShutOut(within, there, nil, held["volume"]); err != nil {
		t.Errorf("again: %v", err)
	}
	run(t, "umount", there.Path)
	there = mounted(t, disks[2], there.Path, "rw")
	if err := os.WriteFile(filepath.Join(there.Path, "volume"), []byte("second"), 0o600); err != nil {
		t.Errorf("the new owner: %v", err)
	}
	run(t, "umount", there.Path)
	comesBack(t, lost, pool, guest, disks[:2])
}

// missesAPath has one path of a host lose its key, as one does that has another name than before.
func missesAPath(t *testing.T, host *scsi.Fence, pool plugins.PoolSpec, path, holder string) {
	t.Helper()
	d, err := scsi.OpenDisk(path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	key, err := strconv.ParseUint(holder[:16], 16, 64)
	if err == nil {
		err = d.Register(key^1, true)
	}
	if err != nil {
		t.Fatal(err)
	}
	if err := host.CheckFencing(t.Context(), pool); err == nil || !strings.Contains(err.Error(), "one of its paths") {
		t.Errorf("a path has another key: %v", err)
	}
	if err := d.Confirm(key, true); err != nil {
		t.Error(err)
	}
	if err := host.CheckFencing(t.Context(), pool); err != nil {
		t.Errorf("all paths have the key: %v", err)
	}
}

// understands has the disk refuse to take a key that nobody has: with the real request, which ends
// nothing then.
func understands(t *testing.T, path string) {
	d, err := scsi.OpenDisk(path, false)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	if err := d.Preempt(1, 2); !errors.Is(err, scsi.ErrConflict) {
		t.Errorf("a key that nobody has is taken: %v", err)
	}
}

// comesBack has a host that was shut out let go of the disk.
func comesBack(t *testing.T, lost *scsi.Fence, pool plugins.PoolSpec, guest *exec.Cmd, paths []string) {
	if e := api.AsError(lost.Enter(t.Context(), pool)); e == nil || !strings.Contains(e.Message, "was fenced") {
		t.Errorf("a host that was shut out and has its file system mounted: %v", e)
	}
	_ = guest.Process.Kill()
	_ = guest.Wait()
	run(t, "umount", pool.Path)
	if err := lost.Enter(t.Context(), pool); err != nil {
		t.Errorf("it has let go: %v", err)
	}
	for _, path := range paths {
		if err := write(path); err != nil {
			t.Errorf("it is back, and %s cannot be written to: %v", path, err)
		}
	}
	mounted(t, mapped, pool.Path, "rw")
	if text, err := os.ReadFile(filepath.Join(pool.Path, "volume")); string(text) != "second" {
		t.Errorf("it reads %q, %v", text, err)
	}
	run(t, "umount", pool.Path)
	pool.Device = "/dev/vda"
	if err := lost.CheckFencing(t.Context(), pool); err == nil || !strings.Contains(err.Error(), "does not accept SCSI commands") {
		t.Errorf("a disk that is none of SCSI: %v", err)
	}
}
