package libvirt_test

import (
	"encoding/binary"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const noRelabel = `<seclabel model="dac" relabel="no">`

// A guest that was started without the label gets it when it migrates, and never gets it twice.
func TestOnlySharedDisksAreExemptFromRelabelling(t *testing.T) {
	t.Parallel()
	for _, dirs := range [][2]string{{"", "/p"}, {"/p", "/p"}, {"/p", ""}, {"", ""}} {
		spec := fullSpec()
		spec.Firmware, spec.Boot, spec.Disks = "bios", nil, spec.Disks[:2]
		check := func(what, text string, err error) {
			t.Helper()
			want := min(1, len(spec.Disks[0].Source.SharedDir))
			if err != nil || strings.Count(text, noRelabel) != want || strings.Count(text, "<seclabel") != want {
				t.Errorf("%s, shared directories %q: want %d labels: %v: %s", what, dirs, want, err, text)
			}
		}
		spec.Disks[0].Source.SharedDir = dirs[0]
		started, err := libvirt.Render(spec, "qemu")
		check("start", started, err)

		// The label that libvirt generates must not travel: the destination may have no AppArmor.
		started = strings.Replace(started, "</domain>", "<seclabel type='dynamic' model='apparmor' relabel='yes'/></domain>", 1)
		spec.Disks[0].Source.SharedDir = dirs[1]
		in := plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Name: spec.Name, Files: map[string]plugins.Source{}}
		for _, disk := range spec.Disks {
			in.Files[disk.Source.Path] = disk.Source
		}
		migrated, err := libvirt.Rewrite(in, "/state", "", started)
		check("migration", migrated, err)
		if _, _, drift, _ := libvirt.Wanted(migrated, spec.ClusterID); len(drift) > 0 {
			t.Errorf("the label counts as drift: %q", drift)
		}
		restored, err := libvirt.BroughtHome(started, spec, "/state")
		check("snapshot", restored, err)
	}
}

func TestSharedDisksAndTheirBackingFilesGoToQEMU(t *testing.T) {
	t.Parallel()
	const qemu = 64055
	outer := t.TempDir()
	pool := filepath.Join(outer, "pool")
	if err := errors.Join(os.Mkdir(pool, 0o700), os.Chown(pool, qemu, qemu)); err != nil {
		t.Skipf("requires root, to change owners: %v", err)
	}
	layers := []struct {
		name, backing string
		mode          os.FileMode
		changed       bool
	}{
		{"clone.qcow2", "base.qcow2", 0o600, true}, {"base.qcow2", "image.raw", 0o600, true}, {"image.raw", "", 0o644, true},
		{"guest.raw", "other.raw", 0o600, true}, {"other.raw", "", 0o600, false},
		{"escape.qcow2", "../outside.raw", 0o600, true}, {"../outside.raw", "", 0o600, false},
		{"loop.qcow2", "loop.qcow2", 0o600, true},
	}
	for _, l := range layers {
		header := binary.BigEndian.AppendUint64([]byte("QFI\xfb\x00\x00\x00\x03"), 20)
		header = append(binary.BigEndian.AppendUint32(header, uint32(len(l.backing))), l.backing...)
		if path := filepath.Join(pool, l.name); errors.Join(os.WriteFile(path, header, l.mode), os.Chmod(path, l.mode)) != nil {
			t.Fatalf("cannot write %s", path)
		}
	}
	for name, valid := range map[string]bool{"clone.qcow2": true, "guest.raw": true, "escape.qcow2": false, "loop.qcow2": false} {
		source := plugins.Source{Path: filepath.Join(pool, name), Format: filepath.Ext(name)[1:], SharedDir: pool}
		if err := libvirt.ChownChain(source, qemu, qemu); (err == nil) != valid {
			t.Errorf("%s: got %v, want success: %v", name, err, valid)
		}
	}
	for _, l := range layers {
		info, err := os.Stat(filepath.Join(pool, l.name))
		if err != nil {
			t.Fatal(err)
		}
		if changed := info.Sys().(*syscall.Stat_t).Uid == qemu; changed != l.changed {
			t.Errorf("%s belongs to QEMU: %v, want %v", l.name, changed, l.changed)
		}
		if info.Mode().Perm() != 0o600 {
			t.Errorf("%s has the mode %v", l.name, info.Mode())
		}
	}
}
