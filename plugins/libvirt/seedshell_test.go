package libvirt_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func TestSeedPrefersBashWithoutForcingIt(t *testing.T) {
	t.Parallel()
	users := []api.CloudInitUser{{Name: "root"}, {Name: "ada"}, {Name: "bob"}}
	image, err := libvirt.Seed(&api.CloudInit{Users: users}, "id-1", "default.web")
	if err != nil {
		t.Fatal(err)
	}
	var config struct {
		Users  []map[string]any
		RunCmd [][]string
	}
	if err := yaml.Unmarshal([]byte(files(t, image)["user-data"]), &config); err != nil {
		t.Fatal(err)
	}
	for _, user := range config.Users {
		if shell, forced := user["shell"]; forced {
			t.Errorf("%s gets %s even if the image does not have it", user["name"], shell)
		}
	}
	if len(config.RunCmd) != 1 {
		t.Fatalf("runcmd is %q, want one command", config.RunCmd)
	}
	if _, err := os.Stat("/bin/bash"); err != nil {
		t.Skip("requires /bin/bash")
	}
	// Shell functions stand in for the guest's programs, and PATH hides the real ones.
	const stubs = `getent() { case $2 in bob) echo "$2:x:1:1::/:/bin/zsh";; *) echo "$2:x:1:1::/:/bin/sh";; esac; }; ` +
		`usermod() { echo "$*"; }; `
	args := config.RunCmd[0]
	args[2] = stubs + args[2]
	cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
	cmd.Env = []string{"PATH=" + filepath.Join(t.TempDir(), "empty")}
	if out, err := cmd.CombinedOutput(); err != nil || string(out) != "-s /bin/bash ada\n" {
		t.Errorf("usermod was called with %q, want only ada changed: %v", out, err)
	}
}

func TestSeedPermitsDoasForUsersWithSudo(t *testing.T) {
	t.Parallel()
	users := []api.CloudInitUser{{Name: "ada", Sudo: true}, {Name: "bob"}, {Name: "on-call", Sudo: true}}
	image, err := libvirt.Seed(&api.CloudInit{Users: users}, "id-1", "default.web")
	if err != nil {
		t.Fatal(err)
	}
	var config struct{ RunCmd [][]string }
	if err := yaml.Unmarshal([]byte(files(t, image)["user-data"]), &config); err != nil || len(config.RunCmd) != 2 {
		t.Fatalf("runcmd is %q: %v", config.RunCmd, err)
	}
	dir := t.TempDir()
	for _, doasDir := range []string{filepath.Join(dir, "missing"), dir, dir} {
		args := slices.Clone(config.RunCmd[1])
		args[2] = strings.ReplaceAll(args[2], "/etc/doas.d", doasDir)
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
	}
	rules, err := os.ReadFile(filepath.Join(dir, "debvisor.conf"))
	if err != nil || string(rules) != "permit nopass \"ada\"\npermit nopass \"on-call\"\n" {
		t.Errorf("the rules are %q: %v", rules, err)
	}
}
