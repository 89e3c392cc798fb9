package dir_test

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/dir"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

func qemu(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command("qemu-"+program, args...).CombinedOutput(); err != nil {
		t.Fatalf("qemu-%s %q: %v: %s", program, args, err, out)
	}
}

func TestTransfersKeepTheirContract(t *testing.T) {
	t.Parallel()
	plugintest.Transfers(t, plugintest.TransferRig{
		Kind: plugintest.Directories(), Store: open(t).(*dir.Storage), Write: write, Read: read,
		Take: func(t testing.TB, s plugins.Source, name string) { qemu(t, "img", "snapshot", "-c", name, s.Path) },
		ReadAt: func(t testing.TB, s plugins.Source, name string) string {
			qemu(t, "img", "snapshot", "-a", name, s.Path)
			return read(t, s)
		},
	})
}

// TestACloneArrivesWithWhatItLiesOn, is cloned there again, and takes all of that along when it
// is deleted.
func TestACloneArrivesWithWhatItLiesOn(t *testing.T) {
	t.Parallel()
	s, here, there := open(t).(*dir.Storage), plugintest.Directories().New(t), plugintest.Directories().New(t)
	must := func(stored plugins.Stored, err error) plugins.Stored {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return stored
	}
	clone := func(pool plugins.PoolSpec, of plugins.Stored) plugins.Stored {
		return must(s.CloneVolume(t.Context(), pool, of.ID, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2}))
	}
	content := bytes.Repeat([]byte("an image"), 1<<17)
	sum := sha256.Sum256(content)
	image := must(s.ImportImage(t.Context(), here, plugins.ImageSpec{ID: uuid.NewString(), Format: api.FormatRaw, SHA256: hex.EncodeToString(sum[:]),
		SizeBytes: int64(len(content))}, bytes.NewReader(content)))
	ofImage := func() plugins.Stored {
		return must(s.CreateVolume(t.Context(), here, plugins.VolumeSpec{ID: uuid.NewString(), Format: api.FormatQCOW2, Image: image.ID}))
	}
	written := ofImage()
	write(t, written.Source, "a base")
	for _, source := range []plugins.Stored{ofImage(), clone(here, written)} {
		to := volume(t, s, there)
		must(to, s.ReceiveVolume(t.Context(), there, to.ID, bytes.NewReader(plugintest.Send(t, s, here, source.ID, false))))
		for _, one := range []plugins.Stored{to, clone(there, to)} {
			qemu(t, "img", "compare", source.Source.Path, one.Source.Path)
			must(one, s.DeleteVolume(t.Context(), there, one.ID))
		}
	}
	if left, _ := filepath.Glob(filepath.Join(there.Path, "*", "*")); len(left) > 0 {
		t.Errorf("%q are left", left)
	}
}

// TestSnapshotsArriveWholeOfAFileThatIsWrittenTo: QEMU writes, discards and flushes between any
// two extents that are sent.
func TestSnapshotsArriveWholeOfAFileThatIsWrittenTo(t *testing.T) {
	t.Parallel()
	s, pool := open(t).(*dir.Storage), plugintest.Directories().New(t)
	source, to := volume(t, s, pool), volume(t, s, pool)
	qemu(t, "io", "-c", "write -P 1 0 4M", source.Source.Path)
	qemu(t, "img", "snapshot", "-c", "one", source.Source.Path)
	qemu(t, "io", "-c", "write -P 2 2M 4M", source.Source.Path)
	qemu(t, "img", "snapshot", "-c", "two", source.Source.Path)
	qemu(t, "io", "-c", "write -P 3 5M 2M", source.Source.Path)
	order, n := startGuest(t, source.Source.Path), 0
	var sent bytes.Buffer
	err := s.SendVolume(t.Context(), pool, plugins.Transfer{ID: source.ID, InUse: true, Tell: func(plugins.Progress) {
		n++
		order(fmt.Sprintf("write -f -P 9 %dk 100k", n*997%16000))
		order(fmt.Sprintf("discard %dk 64k", n*37%256*64))
	}}, &sent)
	if err == nil {
		err = s.ReceiveVolume(t.Context(), pool, to.ID, &sent)
	}
	if err != nil || n < 100 {
		t.Fatalf("got %v, with %d writes meanwhile", err, n)
	}
	path := to.Source.Path
	qemu(t, "io", "-c", "read -P 0 0 16M", "-c", "write -P 7 0 16M", path) // as a migration fills it
	qemu(t, "img", "check", path)
	qemu(t, "img", "snapshot", "-a", "one", path)
	qemu(t, "io", "-c", "read -P 1 0 4M", "-c", "read -P 0 4M 12M", path)
	qemu(t, "img", "snapshot", "-a", "two", path)
	qemu(t, "io", "-c", "read -P 1 0 2M", "-c", "read -P 2 2M 4M", "-c", "read -P 0 6M 10M", path)
}

// startGuest has QEMU keep a file open, and returns what has it do one command of qemu-io.
func startGuest(t *testing.T, path string) (order func(string)) {
	t.Helper()
	cmd := exec.Command("qemu-io", "-f", api.FormatQCOW2, "-d", "unmap", path)
	in, _ := cmd.StdinPipe() // Start fails if they did
	out, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = in.Close(); _ = cmd.Wait() })
	answers := bufio.NewReader(out)
	_, _ = answers.ReadString('>')
	return func(command string) {
		_, _ = fmt.Fprintln(in, command)
		if answer, err := answers.ReadString('>'); err != nil || !strings.Contains(answer, "ops/sec") {
			t.Fatalf("%s: %q, %v", command, answer, err)
		}
	}
}

// TestWhatArrivesLeadsToNoFileOfThisMachine, whatever a node sends that was taken over.
func TestWhatArrivesLeadsToNoFileOfThisMachine(t *testing.T) {
	t.Parallel()
	s, pool := open(t).(*dir.Storage), plugintest.Directories().New(t)
	private := filepath.Join(t.TempDir(), "private")
	if err := os.WriteFile(private, bytes.Repeat([]byte("private!"), 1<<10), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		options, format string
		want            api.Code
	}{
		"a backing file":    {"backing_fmt=raw,backing_file=" + private, "qcow2", ""},
		"a data file":       {"data_file=" + private + ".data", "qcow2", api.CodeInvalid},
		"a larger disk":     {"size=1G", "qcow2", api.CodeInvalid},
		"a path for format": {"compat=1.1", "qcow2/../../x", api.CodeInvalid},
	} {
		path, to := filepath.Join(t.TempDir(), "hostile"), volume(t, s, pool)
		qemu(t, "img", "create", "-f", "qcow2", "-o", "size=1M", "-o", c.options, path)
		f, err := os.Open(path)
		if err != nil {
			t.Fatal(err)
		}
		var sent bytes.Buffer
		_ = plugins.WriteManifest(&sent, map[string]any{"layers": []any{map[string]any{"format": c.format, "file_bytes": api.MiB}}})
		_ = plugins.WriteExtents(t.Context(), &sent, f, nil, api.MiB, func(int64) {})
		_ = f.Close()
		err = s.ReceiveVolume(t.Context(), pool, to.ID, &sent)
		if got := read(t, to.Source); api.CodeOf(err) != c.want || strings.Contains(got, "private") {
			t.Errorf("%s: got %v and %.16q, want %q", name, err, got, c.want)
		}
	}
}
