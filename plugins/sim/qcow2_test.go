package sim

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func TestImagesHaveTheBytesThatQEMUReads(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("requires qemu-img")
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	store, err := OpenStorage(Config{Dir: t.TempDir()})
	must(err)
	pool := plugins.PoolSpec{Name: "local", Path: t.TempDir()}
	create := func(image string) plugins.Stored {
		spec := plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, SizeBytes: 4 * api.MiB, Image: image}
		volume, err := store.CreateVolume(t.Context(), pool, spec)
		must(err)
		return volume
	}
	source := create("")
	want := make([]byte, source.SizeBytes)
	written := bytes.Repeat([]byte("ledger "), 50_000)
	copy(want[1_000_001:], written)
	must(WriteBytes(source.Source.Path, 1_000_001, written))
	made, err := store.MakeImage(t.Context(), pool, plugins.VolumeAt{ID: source.ID}, uuid.NewString(), func(int) {})
	must(err)
	must(exec.Command("qemu-img", "check", made.Source.Path).Run())

	for _, options := range []string{"-o cluster_size=512", "-c -o compat=0.10", "-c -o compression_type=zstd"} {
		id := uuid.NewString()
		args := append(strings.Fields("convert -O qcow2 "+options), made.Source.Path, filepath.Join(pool.Path, imagesDir, id+".qcow2"))
		must(exec.Command("qemu-img", args...).Run())
		got, err := ReadBytes(create(id).Source.Path)
		if err != nil || !bytes.Equal(got, want) {
			t.Errorf("with %s, a volume of the image has other bytes; %v", options, err)
		}
	}
}

type discardAt struct{}

func (discardAt) WriteAt(p []byte, _ int64) (int, error) { return len(p), nil }

func FuzzDecodeQCOW2(f *testing.F) {
	image, err := encodeQCOW2(&diskView{size: api.MiB, now: diskBytes{text: []byte("data")}})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(image)
	f.Fuzz(func(t *testing.T, image []byte) {
		file, err := os.Create(filepath.Join(t.TempDir(), "image"))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = file.Close() }()
		if _, err := file.Write(image); err != nil {
			t.Fatal(err)
		}
		if _, err := plugins.InspectImage(file, int64(len(image)), api.FormatQCOW2); err == nil {
			_ = decodeQCOW2(t.Context(), discardAt{}, file) // it must not panic
		}
	})
}
