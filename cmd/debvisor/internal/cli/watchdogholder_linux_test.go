package cli

import (
	"os"
	"path/filepath"
	"testing"
)

func TestTheHolderOfAWatchdogIsAnyProgramButTheSupervisor(t *testing.T) {
	for _, c := range []struct{ name, group, open, want string }{
		{"systemd", "/init.scope", "/dev/watchdog0", "systemd"},
		{"watchdog", "/system.slice/watchdog.service", "/dev/watchdog", "watchdog"},
		{"another", "/system.slice/another.service", "/dev/watchdog1", ""},
		{"supervisor", "/system.slice/debvisor-supervisor.service", "/dev/watchdog0", ""},
	} {
		proc := t.TempDir()
		process := filepath.Join(proc, "7")
		if err := os.MkdirAll(filepath.Join(process, "fd"), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(c.open, filepath.Join(process, "fd", "3")); err != nil {
			t.Fatal(err)
		}
		for file, text := range map[string]string{"comm": c.name, "cgroup": "0::" + c.group} {
			if err := os.WriteFile(filepath.Join(process, file), []byte(text+"\n"), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		if got := watchdogHolder(proc, "/dev/watchdog0"); got != c.want {
			t.Errorf("%s: the holder is %q, want %q", c.name, got, c.want)
		}
	}
}
