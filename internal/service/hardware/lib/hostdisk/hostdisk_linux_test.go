package hostdisk_test

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/hardware/lib/hostdisk"
)

const (
	mib       = 1 << 20
	imageSize = 48 * mib
)

var twoParts = []hostdisk.Part{{Name: "boot", Type: hostdisk.TypeBIOSBoot, SizeBytes: mib}, {Name: "data", Type: hostdisk.TypeRAID}}

type row = map[string]any

// image returns an empty file, and its row in the output of lsblk.
func image(t *testing.T, fields row) (*os.File, row) {
	t.Helper()
	f, err := os.Create(filepath.Join(t.TempDir(), "sda"))
	must(t, err)
	t.Cleanup(func() { _ = f.Close() })
	must(t, f.Truncate(imageSize))
	disk := row{"kname": f.Name(), "type": "disk", "size": imageSize, "log-sec": 512, "serial": "S1"}
	maps.Copy(disk, fields)
	return f, disk
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// fakeHost runs no program. Its lsblk reports what list returns.
func fakeHost(list func() []row) hostdisk.Host {
	return hostdisk.Host{Run: func(_ context.Context, _ time.Duration, _, program string, _ ...string) ([]byte, error) {
		if program != "lsblk" {
			return nil, nil
		}
		return json.Marshal(row{"blockdevices": list()})
	}}
}

func contents(t *testing.T, f *os.File) []byte {
	t.Helper()
	raw, err := os.ReadFile(f.Name())
	must(t, err)
	return raw
}

func TestADiskThatIsNotBlankIsNotWritten(t *testing.T) {
	for name, c := range map[string]struct {
		fields row
		dataAt int64
		use    string
		locked bool
	}{
		"data at the start": {dataAt: 8*mib - 1, use: hostdisk.Foreign},
		"data at the end":   {dataAt: imageSize - 8*mib, use: hostdisk.Foreign},
		"mounted":           {fields: row{"mountpoints": []string{"/srv"}}, use: hostdisk.Foreign, locked: true},
		"live medium":       {fields: row{"mountpoints": []string{"/run/live/medium"}}, use: hostdisk.System, locked: true},
		"multipath":         {fields: row{"fstype": "mpath_member"}, use: hostdisk.Foreign, locked: true},
		"iSCSI":             {fields: row{"tran": "iscsi"}, use: hostdisk.Foreign, locked: true},
		"held":              {fields: row{"children": []row{{"type": "crypt"}}}, use: hostdisk.Foreign, locked: true},
		"read-only":         {fields: row{"ro": true}, use: hostdisk.Foreign, locked: true},
		"no serial number":  {fields: row{"serial": nil}, use: hostdisk.Foreign, locked: true},
	} {
		t.Run(name, func(t *testing.T) {
			f, disk := image(t, c.fields)
			_, err := f.WriteAt([]byte{1}, max(c.dataAt, 1))
			must(t, err)
			before := contents(t, f)
			h := fakeHost(func() []row { return []row{disk} })
			disks, err := h.List(t.Context())
			must(t, err)
			if d := disks[0]; d.Use != c.use || d.Locked != c.locked || d.Reason == "" {
				t.Errorf("got %+v", d)
			}
			if _, err := h.Partition(t.Context(), disks[0].Serial, "owner", twoParts); err == nil {
				t.Error("it was partitioned")
			}
			if c.locked && h.Wipe(t.Context(), disks[0].Serial) == nil {
				t.Error("it was wiped")
			}
			if !bytes.Equal(before, contents(t, f)) {
				t.Error("it was written")
			}
		})
	}
}

func TestADiskThatChangesAfterTheLookupIsNotWritten(t *testing.T) {
	for name, change := range map[string]func(f *os.File, first, second row){
		"renumbered": func(_ *os.File, first, second row) { first["serial"], second["serial"] = "S2", "S1" },
		"twin":       func(_ *os.File, _, second row) { second["serial"] = "S1" },
		"written":    func(f *os.File, _, _ row) { _, _ = f.WriteAt([]byte{1}, mib) },
	} {
		f, first := image(t, nil)
		_, second := image(t, row{"serial": "S2"})
		lookups := 0
		h := fakeHost(func() []row {
			lookups++
			if lookups == 2 {
				change(f, first, second)
			}
			return []row{first, second}
		})
		_, err := h.Partition(t.Context(), "S1", "owner", twoParts)
		if api.CodeOf(err) != api.CodeConflict || !bytes.Equal(contents(t, f)[:mib], make([]byte, mib)) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestADiskOfAGuestIsNotBlank(t *testing.T) {
	f, disk := image(t, nil)
	must(t, unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_RDLCK, Start: 100, Len: 1})) // as QEMU does
	disks, err := fakeHost(func() []row { return []row{disk} }).List(t.Context())
	if err != nil || !disks[0].Locked {
		t.Errorf("got %+v, %v", disks, err)
	}
}

func TestOnlyItsOwnerContinuesWithAPartitionedDisk(t *testing.T) {
	f, disk := image(t, nil)
	h := fakeHost(func() []row {
		mark := make([]byte, 1)
		_, _ = f.ReadAt(mark, 512)
		disk["children"] = nil
		if mark[0] != 0 {
			disk["children"] = []row{{"kname": f.Name() + "1", "type": "part", "start": 2048, "size": mib},
				{"kname": f.Name() + "2", "type": "part", "start": 4096, "size": imageSize - 3*mib}}
		}
		return []row{disk}
	})
	const signatureAt = 9 * mib // near the start of the second partition
	_, err := f.WriteAt([]byte{1}, signatureAt)
	must(t, err)
	_, err = h.Partition(t.Context(), "S1", "owner", twoParts)
	must(t, err)
	if contents(t, f)[signatureAt] != 0 {
		t.Error("a stale signature is left")
	}
	if output, err := exec.Command("sfdisk", "--verify", f.Name()).CombinedOutput(); err == nil {
		if text := string(output); !strings.Contains(text, "No errors detected") || strings.Contains(text, "corrupt") {
			t.Error(text)
		}
	}
	_, err = f.WriteAt([]byte{1}, signatureAt)
	must(t, err)
	finished := contents(t, f)
	_, err = f.WriteAt(make([]byte, mib), imageSize-mib) // a crash before the backup table
	must(t, err)
	if _, err := h.Partition(t.Context(), "S1", "another", twoParts); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("another owner got %v", err)
	}
	_, err = h.Partition(t.Context(), "S1", "owner", twoParts)
	if err != nil || !bytes.Equal(finished, contents(t, f)) {
		t.Errorf("the retry did not end with the same bytes: %v", err)
	}
	must(t, h.Wipe(t.Context(), "S1"))
	if !bytes.Equal(contents(t, f), make([]byte, imageSize)) {
		t.Error("the wipe left a signature")
	}
}
