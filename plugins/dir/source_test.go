//go:build e2e

package dir_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// publish runs a script beside disk.raw, and returns that disk and what the script wrote to the file "out".
func publish(t *testing.T, script string) (disk string, published []byte) {
	t.Helper()
	for _, program := range []string{"qemu-img", "xz", "zstd", "bzip2"} {
		if _, err := exec.LookPath(program); err != nil {
			t.Skip("requires " + program)
		}
	}
	content := make([]byte, 3*api.MiB)
	copy(content[510:], "\x55\xaa")
	_, _ = rand.Read(content[api.MiB : api.MiB+300*api.KiB]) // it never fails
	disk = filepath.Join(t.TempDir(), "disk.raw")
	if err := os.WriteFile(disk, content, 0o600); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-ec", `to() { qemu-img convert -f raw -O "$@" disk.raw out; }; `+script)
	cmd.Dir = filepath.Dir(disk)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", script, err, out)
	}
	published, err := os.ReadFile(filepath.Join(cmd.Dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	return disk, published
}

// importSource sends a file in two sessions, and checks that only the accepted image is left in the pool.
func importSource(t *testing.T, published []byte, edit func(*plugins.ImageSpec)) (stored plugins.Stored, err error) {
	t.Helper()
	var accepted plugins.ImageFile
	pool := plugins.PoolSpec{Name: "local", Path: t.TempDir()}
	spec := plugins.ImageSpec{ID: uuid.NewString(), Source: &plugins.ImageSource{UnpackedMax: api.GiB,
		Digests: []api.Digest{{Algorithm: api.DigestSHA512, Hex: fmt.Sprintf("%x", sha512.Sum512(published))}},
		Accept:  func(_ context.Context, file plugins.ImageFile) error { accepted = file; return nil }}}
	edit(&spec)
	for i, piece := range [][]byte{published[:len(published)/2], published[len(published)/2:]} {
		stage, failed := open(t).(plugins.Stager).StageImage(t.Context(), pool, spec)
		if failed != nil {
			t.Fatal(failed)
		}
		if _, err = stage.Write(piece); err == nil && i == 1 {
			stored, err = stage.Commit(t.Context())
		}
		if failed := stage.Close(); failed != nil {
			t.Fatal(failed)
		}
	}
	left, _ := filepath.Glob(filepath.Join(pool.Path, "images", "*")) // the pattern is valid
	if len(left) > 1 || (err == nil) != (len(left) == 1) {
		t.Errorf("after %v the pool has %q", err, left)
	}
	content, _ := os.ReadFile(stored.Source.Path) // there is none after a refusal
	file := plugins.ImageFile{Format: stored.Source.Format, SHA256: fmt.Sprintf("%x", sha256.Sum256(content)), SizeBytes: stored.FileBytes}
	if err == nil && accepted != file {
		t.Errorf("%+v was accepted, and %+v is stored", accepted, stored)
	}
	return stored, err
}

func TestPublishedImagesBecomeTheDiskWithin(t *testing.T) {
	t.Parallel()
	for script, format := range map[string]string{
		"cp disk.raw out": "raw", "gzip <disk.raw >out": "raw", "zstd --long <disk.raw >out": "raw", "bzip2 <disk.raw >out": "raw",
		"xz --x86 --lzma2 -T2 --block-size=1M <disk.raw >out": "raw",
		"to qcow2": "qcow2", "to qcow2; xz out; mv out.xz out": "qcow2", "to vmdk": "qcow2", "to vmdk -o subformat=streamOptimized": "qcow2",
		"to vhdx; gzip out; mv out.gz out": "qcow2", "to vdi": "qcow2", "to vdi -o static=on": "qcow2",
	} {
		t.Run(script, func(t *testing.T) {
			t.Parallel()
			disk, published := publish(t, script)
			stored, err := importSource(t, published, func(*plugins.ImageSpec) {})
			if err != nil || stored.Source.Format != format {
				t.Fatalf("%+v, %v", stored, err)
			}
			if out, err := exec.Command("qemu-img", "compare", "-f", "raw", "-F", format, disk, stored.Source.Path).CombinedOutput(); err != nil {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

func TestImagesThatAreIncompleteOrNeedOtherFilesAreRefused(t *testing.T) {
	t.Parallel()
	const vhdxParent = `to vhdx; printf '\002' | dd of=out bs=1 seek=$((0x310004)) conv=notrunc`
	for script, want := range map[string]string{
		"to vmdk -o subformat=monolithicFlat":                                    "VMDK descriptor",
		"to vmdk -o subformat=twoGbMaxExtentSparse; mv out-s001* out":            "one extent",
		"to vmdk; mv out base; qemu-img create -f vmdk -b $PWD/base -F vmdk out": "has a parent",
		`to vdi; printf '\004' | dd of=out bs=1 seek=76 conv=notrunc`:            "has a parent",
		vhdxParent: "has a parent",
		"qemu-img create -f qcow2 -b $PWD/disk.raw -F raw in; zstd <in >out": "backing file",
		"qemu-img create -f qcow2 -o data_file=data in 1M; gzip <in >out":    "in an external file",
		"to vmdk; truncate -s -100K out":                                     "cannot be converted",
		"to vmdk -o subformat=streamOptimized; truncate -s -100K out":        "cannot be converted",
		"to vdi; truncate -s -100K out":                                      "incomplete",
		"to vhdx; truncate -s 5M out":                                        "cannot be converted",
		"xz <disk.raw >out; truncate -s -9 out":                              "incomplete xz",
		"gzip <disk.raw >out; truncate -s -3 out":                            "incomplete gzip",
		"zstd <disk.raw >out; truncate -s -3 out":                            "incomplete zstd",
		"bzip2 <disk.raw >out; truncate -s -9 out":                           "incomplete bzip2",
		"tar czf out disk.raw":                                               "a tar archive",
	} {
		t.Run(want, func(t *testing.T) {
			t.Parallel()
			_, published := publish(t, script)
			_, err := importSource(t, published, func(*plugins.ImageSpec) {})
			if api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), os.TempDir()) {
				t.Errorf("%s: got %v", script, err)
			}
		})
	}
}

func TestTheUnpackedSizeIsLimited(t *testing.T) {
	t.Parallel()
	for script, limit := range map[string]int64{"zstd <disk.raw >out": 3*api.MiB - 1, "to vmdk": 100 * api.KiB} {
		_, published := publish(t, script)
		_, err := importSource(t, published, func(s *plugins.ImageSpec) { s.Source.UnpackedMax = limit })
		if api.CodeOf(err) != api.CodeInvalid || !strings.Contains(err.Error(), "when unpacked") {
			t.Errorf("%s: got %v", script, err)
		}
	}
}

func TestFormatRawKeepsACompressedFileUnlessItWasUnpackedBefore(t *testing.T) {
	t.Parallel()
	disk, published := publish(t, "gzip <disk.raw >out")
	unpacked, err := os.ReadFile(disk)
	if err != nil {
		t.Fatal(err)
	}
	sum := func(b []byte) string { return fmt.Sprintf("%x", sha256.Sum256(b)) }
	for recorded, want := range map[string][]byte{"": published, sum(published): published, sum(unpacked): unpacked} {
		stored, err := importSource(t, published, func(s *plugins.ImageSpec) { s.Format, s.SHA256 = api.FormatRaw, recorded })
		if got, _ := os.ReadFile(stored.Source.Path); err != nil || !bytes.Equal(got, want) {
			t.Errorf("with sha256 %q: %d bytes, want %d: %v", recorded, len(got), len(want), err)
		}
	}
}
