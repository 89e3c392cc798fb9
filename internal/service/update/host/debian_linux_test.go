package host_test

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/update/host"
	"github.com/debvisor/debvisor/plugins"
)

const simulation = `Calculating upgrade...
Inst zlib1g [1:1.2-1] (1:1.2-2 Debian:13.1/stable, Debian-Security:13/stable-security [amd64]) [libc6:amd64 ]
Inst linux-image-6.12 (6.12-1 Debian:13.1/stable [amd64])
Remv old [1]
Conf zlib1g (1:1.2-2 Debian:13.1/stable [amd64])
Conf mod-security (2 Debian:13.1/stable [all])
`

// recorder is a runner that runs nothing.
type recorder struct {
	plugins.Runner
	ids    []string
	starts int
	output string
	exit   int
}

func (r *recorder) List() ([]string, error) { return slices.Clone(r.ids), nil }

func (r *recorder) Start(_ context.Context, c plugins.Command) error {
	r.ids = append(r.ids, c.ID)
	r.starts++
	return nil
}

func (r *recorder) Wait(_ context.Context, _ string, w io.Writer) (plugins.CommandResult, error) {
	_, err := io.WriteString(w, r.output)
	return plugins.CommandResult{Exit: r.exit}, err
}

func (r *recorder) Forget(id string) error {
	r.ids = slices.DeleteFunc(r.ids, func(other string) bool { return other == id })
	return nil
}

func TestStatusListsUpdatesAndNeededReboots(t *testing.T) {
	booted, simulations := time.Unix(1, 0), 0
	d := &host.Debian{Root: t.TempDir(), Systemd: true, BootedAt: func() time.Time { return booted },
		Simulate: func(_ context.Context, w io.Writer) error {
			simulations++
			_, err := io.WriteString(w, simulation)
			return err
		}}
	with := func(name string) api.PackageStatus {
		if err := os.MkdirAll(filepath.Join(d.Root, name), 0o700); err != nil {
			t.Fatal(err)
		}
		return d.Status(t.Context())
	}
	if s := with("usr/bin/apt-get"); s.Error == "" || s.Unsupported == "" {
		t.Errorf("without lists and host commands: %+v", s)
	}
	want := api.PendingPackage{Name: "zlib1g", Installed: "1:1.2-1", Available: "1:1.2-2", Security: true}
	if s := with("var/lib/apt/lists/main_Packages"); s.Pending != 3 || s.Security != 1 || s.Packages[0] != want || s.RebootReason != "" {
		t.Errorf("%+v", s)
	}
	if with("lib/firmware/intel-ucode/06-55-04").RebootReason == "" {
		t.Error("new microcode needs no reboot")
	}
	if !strings.Contains(with("boot/vmlinuz-6.12").RebootReason, "kernel") {
		t.Error("a new kernel needs no reboot")
	}
	booted = time.Unix(1<<40, 0)
	if with("run").RebootReason != "" || with("run/reboot-required").RebootReason == "" || simulations != 1 {
		t.Errorf("after a reboot and %d simulations: %+v", simulations, d.Status(t.Context()))
	}
}

func TestARestartedAgentDoesNotRunAptAgain(t *testing.T) {
	r := &recorder{ids: []string{"job-1"}}
	for _, step := range []uint64{7, 7, 9} {
		d := &host.Debian{LogDir: t.TempDir(), Runner: r}
		if err := d.Do(t.Context(), host.Work{Phase: api.UpdateUpgrade, Step: step}); err != nil {
			t.Fatal(err)
		}
	}
	if r.starts != 2 || len(r.ids) != 2 || r.ids[0] != "job-1" {
		t.Errorf("%+v", r)
	}
}

func TestTheSetupOfHAOutlastsTheRestartOfItsAgent(t *testing.T) {
	r := &recorder{exit: 4, output: "error: the watchdog is busy\n"}
	work := host.Work{Phase: api.UpdateDownload, Step: 7, Args: api.UpdateArgs{Scope: api.UpdateScopeHA}}
	for range 2 {
		d := &host.Debian{LogDir: t.TempDir(), Runner: r}
		if err := d.Do(t.Context(), work); err == nil || !strings.Contains(err.Error(), "the watchdog is busy") || r.starts != 1 {
			t.Errorf("got %v after %d starts", err, r.starts)
		}
	}
}

func TestFailuresRevealNoCredential(t *testing.T) {
	d := &host.Debian{LogDir: t.TempDir(), Runner: &recorder{exit: 100, output: "E: Failed to fetch https://u:canary@mirror/canary/x  401\n"}}
	for _, phase := range []string{api.UpdateDownload, api.UpdateCheck} {
		err := d.Do(t.Context(), host.Work{Phase: phase, Wanted: func() bool { return false }})
		if err == nil || strings.Contains(err.Error(), "canary") || strings.Contains(err.Error(), "mirror") != (phase == api.UpdateDownload) {
			t.Errorf("%s: %v", phase, err)
		}
	}
}

func TestTheDownloadFailsIfANewKernelWouldFillBoot(t *testing.T) {
	root := t.TempDir()
	kernel := filepath.Join(root, "boot", "vmlinuz-6.1")
	if err := os.CopyFS(root, fstest.MapFS{"boot/vmlinuz-6.1": {}}); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		kernelBytes int64 // of a sparse file
		pending     string
		fits        bool
	}{
		{api.KiB, simulation, true}, {15 * api.TiB, simulation, false}, {15 * api.TiB, "Inst linux-image-amd64 (2 Debian [amd64])", true},
	} {
		if err := os.Truncate(kernel, c.kernelBytes); err != nil {
			t.Fatal(err)
		}
		d := &host.Debian{Root: root, LogDir: root, Runner: &recorder{}, Simulate: func(_ context.Context, w io.Writer) error {
			_, err := io.WriteString(w, c.pending)
			return err
		}}
		if err := d.Do(t.Context(), host.Work{Phase: api.UpdateDownload}); (err == nil) != c.fits {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func FuzzParsePending(f *testing.F) {
	f.Add(simulation)
	f.Fuzz(func(t *testing.T, output string) {
		for _, p := range host.ParsePending(output) {
			if p.Name == "" || p.Available == "" {
				t.Errorf("%+v", p)
			}
		}
	})
}
