package libvirt

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestMissingAppArmorRulesAreFound(t *testing.T) {
	t.Parallel()
	shipped, err := os.ReadFile("../../docs/deployment/apparmor")
	if err != nil {
		t.Fatal(err)
	}
	const (
		main, local, dropIn = "abstractions/libvirt-qemu", "local/abstractions/libvirt-qemu", "abstractions/libvirt-qemu.d/debvisor"
		include             = "include if exists <abstractions/libvirt-qemu.d>\n"
	)
	for name, c := range map[string]struct {
		files   map[string]string
		advice  string // empty: guests can migrate here
		monitor bool
	}{
		"Debian 13 without rules":   {map[string]string{main: include}, "install the debvisor package", false},
		"Debian 13 with the rules":  {map[string]string{main: include, dropIn: string(shipped)}, "", true},
		"Debian 12 without include": {map[string]string{dropIn: string(shipped)}, "include if exists", false},
		"Debian 12 with include":    {map[string]string{local: include, dropIn: string(shipped)}, "", true},
		"an administrator's rule":   {map[string]string{local: "/var/lib/debvisor/domains/m-*/* rw,\n"}, "", false},
		"a rule for a pool":         {map[string]string{local: "/var/lib/debvisor/pools/** rwk,\n"}, "install", false},
		"a rule in a comment":       {map[string]string{local: "# /var/lib/debvisor/** rw,\n"}, "install", false},
	} {
		root := t.TempDir()
		c.files["libvirt/TEMPLATE.qemu"], c.files["../../sys/module/apparmor/parameters/enabled"] = "", "Y\n"
		for file, text := range c.files {
			file = filepath.Join(root, "etc/apparmor.d", file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o644)); err != nil {
				t.Fatal(err)
			}
		}
		active, err := checkAppArmor(root, "/var/lib/debvisor/domains")
		if !active || (err == nil) != (c.advice == "") || err != nil && !strings.Contains(err.Error(), c.advice) {
			t.Errorf("%s: active %v, error %v; want the advice %q", name, active, err, c.advice)
		}
		if why := confined(root, "/run/debvisor/guests"); (why == "") != c.monitor {
			t.Errorf("%s: the monitor is refused with %q", name, why)
		}
	}
	if active, err := checkAppArmor(t.TempDir(), "/var/lib/debvisor/domains"); active || err != nil {
		t.Errorf("without AppArmor: active %v, error %v", active, err)
	}
}
