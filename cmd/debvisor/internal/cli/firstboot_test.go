//go:build linux

package cli

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// seedOf starts a VM, and returns the cloud-init instance-id that its guest finds.
func (u *user) seedOf(vm string) (id string) {
	u.must("vm start " + vm)
	u.eventually("the guest reads its seed", func() bool {
		for _, match := range regexp.MustCompile(`cloud-init: seed (\S+)`).FindAllStringSubmatch(u.must("vm log "+vm).out, -1) {
			id = match[1]
		}
		return id != ""
	})
	u.must("vm stop " + vm + " --force")
	return id
}

func (u *user) warns(args, code string, want bool) {
	u.t.Helper()
	notes := u.planOf(args).NoteDetails
	if slices.ContainsFunc(notes, func(n api.Note) bool { return n.Code == code && n.Severity == api.SeverityWarning }) != want {
		u.t.Errorf("%s: want the warning %s: %t, got %+v", args, code, want, notes)
	}
}

func TestOnlyACopyRepeatsItsFirstBoot(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	u := userOfDev(t, dir)
	if err := os.WriteFile(dir+"/user-data", []byte("#cloud-config\nruncmd: [[mkfs.ext4, -F, /dev/vdb]]\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	u.must("backup-store create vault --url " + dir + "/vault --recovery-key-out " + dir + "/key")
	u.must("vm create db --memory 64MiB --disk 4MiB --user-data " + dir + "/user-data")
	original := u.seedOf("db")
	continues := func(vm string, want bool) {
		t.Helper()
		if got := u.seedOf(vm); (got == original) != want {
			t.Errorf("vm %s has the instance-id %s, and the original had %s", vm, got, original)
		}
	}

	u.must("vm export db --out " + dir + "/moved")
	u.must("vm delete db --purge --yes")
	u.must("vm import " + dir + "/moved")
	continues("db", true)
	u.must("backup create db --name night")

	for _, copied := range []struct{ name, command string }{
		{"cloned", "vm clone db cloned"},
		{"restored", "backup restore night --name restored"},
		{"imported", "vm import " + dir + "/moved --new-macs --name imported"},
	} {
		u.says(copied.command+" --plan", "a new instance to cloud-init")
		u.saysWithout(copied.command+" --skip-first-boot --plan", copied.name, "a new instance to cloud-init")
		u.must(copied.command + " --skip-first-boot")
		continues(copied.name, false)
		u.saysWithout("vm show "+copied.name+" -o json", "cloud_init", "mkfs")
	}

	u.must("vm delete db --yes") // the trash keeps its ID
	u.warns("backup restore night", "first_boot", false)
	u.must("backup restore night")
	continues("db", true)
}

func TestChangesWithDelayedEffectsWarn(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create db --memory 64MiB --disk 4MiB")
	u.must("vm disk attach db data --size 4MiB")
	u.must("vm stop db --force")
	for args, want := range map[string]bool{
		"vm set db --firmware uefi":                    true,
		"vm disk set db root --write-iops-max 1":       true,
		"vm disk detach db root --delete":              true,
		"vm disk set db data --write-iops-max 1":       false,
		"vm disk detach db data --delete":              false,
		"vm set db --firmware bios --memory 128MiB":    false,
		"vm disk set db root --write-iops-max 1000000": false,
	} {
		u.warns(args, "unbootable", want)
	}
	u.warns("pool set local --reserve 900TiB", "pool_full", true)
	u.must("cost price-book create standard --currency EUR --cpu-hour 0.01")
	r := u.run(t, "cost", "price-book", "set", "standard", "--add-rate", "from=2090-01-01 vm_hour=1", "--plan")
	if !strings.Contains(r.out, "omits these prices") {
		t.Errorf("got %+v", r)
	}
}
