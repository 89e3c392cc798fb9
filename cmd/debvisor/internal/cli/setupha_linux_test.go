package cli

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/cmd/debvisor/internal/node"
)

func TestInitChangesTheConfigurationOnlyWhenAsked(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file, data := filepath.Join(dir, "agent.hcl"), filepath.Join(dir, "data")
	text := fmt.Sprintf("data_dir = %q\nrun_dir = %q\nhypervisor = \"sim\"\n", data, filepath.Join(dir, "run"))
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	want := func(status int, changed bool, args ...string) {
		t.Helper()
		got := runIn(t, nil, append(args, "--config", file)...)
		now, err := os.ReadFile(file)
		if err != nil || got.status != status || (string(now) != text) != changed {
			t.Fatalf("%q: got %+v, and the file %q, %v", args, got, now, err)
		}
	}
	const place = "--advertise=127.0.0.1:7443"
	want(3, false, "local", "setup-ha")
	want(2, false, "init", place, "--data-dir", data, "--ha", "--start")
	want(2, false, "init", place, "--data-dir", filepath.Join(dir, "other"), "--ha")
	want(0, false, "init", place, "--data-dir", data, "--listen=127.0.0.1:0")
	want(0, false, "local", "setup-ha", "--plan")
	want(0, true, "local", "setup-ha", "-o", "json")
	want(0, true, "agent", "--check")
	busy, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = busy.Close() }()
	for _, mistake := range []string{"--listen=" + busy.Addr().String(), "--listen=127.0.0.1:74430", "--advertise=0.0.0.0:7443",
		"--data-dir=" + filepath.Join(dir, "typo")} {
		want(2, true, "agent", "--check", mistake)
	}
	if config, err := node.LoadConfig(file); err != nil || config.CheckSupervised() != nil || config.HostCommands {
		t.Errorf("got %+v, %v", config, err)
	}
}
