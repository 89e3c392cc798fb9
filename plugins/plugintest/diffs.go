package plugintest

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// DiffStore is a storage that compares the snapshots of its volumes.
type DiffStore interface {
	MomentStore
	plugins.SnapshotDiffs
}

// Diffs checks plugins.SnapshotDiffs on a linked clone of an image. It needs qemu-img and qemu-io.
func Diffs(t *testing.T, kind PoolKind, store DiffStore) {
	pool, ctx := kind.New(t), t.Context()
	v, _ := createFromImage(t, store, pool, api.FormatRaw)
	disk, from := diskOf(v), ""
	var before []byte
	for _, step := range []struct {
		command    string
		changedMax int64
	}{
		{"flush", trackedBytes},
		{"flush", 0},
		{"discard 0 4M", 4 * api.MiB},     // of data that only the image has
		{"write -P 1 5M 4k", 2 * api.MiB}, // Ceph reports a new object from its start,
		{"write -P 2 1M 1M", 4 * api.MiB},
		{"write -z -u 1M 256k", 4 * api.MiB},
		{"discard 4M 4M", 4 * api.MiB},
		{"grow", 4 * api.MiB},
		{"write -P 3 11M 4k", 4 * api.MiB},
	} {
		if step.command == "grow" {
			_, err := store.GrowVolume(ctx, pool, v.ID, trackedBytes+4*api.MiB)
			mustAct(t, err)
		} else {
			runProgram(t, "qemu-io", "--discard=unmap", "--image-opts", "-c", step.command, v.Source.ImageOptions())
		}
		to := uuid.NewString()
		mustAct(t, store.TakeDisk(ctx, disk, to))
		now := readSnapshot(t, store, disk, to)
		t.Logf("%s: the content changed: %t", step.command, !bytes.Equal(before, now))
		if n := checkDiff(t, store, disk, from, to, before, now); n > step.changedMax {
			t.Errorf("%s: %d bytes changed, want at most %d", step.command, n, step.changedMax)
		}
		if from != "" {
			mustAct(t, store.DropDisk(ctx, disk, from))
		}
		checkDiff(t, store, disk, "", to, nil, now)
		from, before = to, now
	}
	for _, pair := range [][2]string{{uuid.NewString(), from}, {from, uuid.NewString()}} {
		if err := store.DiffDisk(ctx, disk, pair[0], pair[1], func(plugins.Range) {}); api.CodeOf(err) != api.CodeNotFound {
			t.Errorf("a missing snapshot: %v, want CodeNotFound", err)
		}
	}
	mustAct(t, store.DeleteVolume(ctx, pool, v.ID))
}

// checkDiff checks that the reported ranges turn before into now, and returns their length.
func checkDiff(t *testing.T, store DiffStore, disk plugins.DiskSpec, from, to string, before, now []byte) int64 {
	t.Helper()
	var ranges []plugins.Range
	mustAct(t, store.DiffDisk(t.Context(), disk, from, to, func(r plugins.Range) { ranges = append(ranges, r) }))
	patched, next := append(slices.Clone(before), make([]byte, len(now)-len(before))...), int64(0)
	for _, r := range ranges {
		if r.Offset < next || r.Offset+r.Length > int64(len(now)) {
			t.Fatalf("the ranges %v are not in order within the disk", ranges)
		}
		next = r.Offset + r.Length
		copy(patched[r.Offset:next], now[r.Offset:])
	}
	if !bytes.Equal(patched, now) {
		t.Errorf("the ranges %v since %q miss a change", ranges, from)
	}
	return totalLength(ranges)
}

func readSnapshot(t *testing.T, store DiffStore, disk plugins.DiskSpec, name string) []byte {
	t.Helper()
	options, err := store.SnapshotOptions(t.Context(), disk, name)
	mustAct(t, err)
	file := filepath.Join(t.TempDir(), "disk.raw")
	// Unlike convert, dd reads every byte, whatever the storage reports as allocated.
	runProgram(t, "qemu-img", "dd", "--image-opts", "-O", "raw", "bs=1M", "if="+options, "of="+file)
	content, err := os.ReadFile(file)
	mustAct(t, err)
	return content
}

func runProgram(t testing.TB, program string, args ...string) {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput() // #nosec G204 -- the suite's own arguments
	if err != nil {
		t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}
