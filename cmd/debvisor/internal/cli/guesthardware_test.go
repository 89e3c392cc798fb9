//go:build linux

package cli

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
)

// guestHardware waits until a VM runs with its current definition. devices has the addresses and serial numbers without any names.
func (u *user) guestHardware(name string) (devices, generation string) {
	u.t.Helper()
	var vm vmRow
	u.eventually("vm "+name+" runs", func() bool {
		vm = vmRow{}
		decodeJSON(u.t, u.must("vm show "+name+" -o json"), &vm)
		return vm.Instance.Executing() && vm.Instance.SpecRevision == vm.Modified && vm.Instance.KeptHardware().Layout.Machine != ""
	})
	h := vm.Instance.KeptHardware()
	for _, d := range vm.Disks {
		devices += fmt.Sprintf("%s at %s; ", h.Serial(d.Name), h.Layout.Addresses["disk/"+d.Name])
	}
	for _, n := range vm.NICs {
		devices += h.Layout.Addresses["nic/"+n.MAC]
	}
	return devices, h.GenerationID
}

func TestAGuestKeepsItsDevicesAndLearnsOfOlderDisks(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 2)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	run := func(commands string) {
		for command := range strings.SplitSeq(commands, "; ") {
			u.must(command)
		}
	}
	run("vm create db --memory 64MiB --disk 1MiB; network create lan --bridge br0")
	run("backup-store create store --url " + t.TempDir() + " --recovery-key-out " + filepath.Join(t.TempDir(), "key"))
	run("vm disk attach db gone --size 1MiB; vm disk attach db data --size 1MiB; vm nic attach db lan")
	u.guestHardware("db")
	run("vm disk detach db gone --delete --yes")
	want, id := u.guestHardware("db")
	if !strings.Contains(want, "data at pci") {
		t.Fatalf("the devices are %s", want)
	}
	seen := map[string]bool{id: true, "": true}
	export := filepath.Join(t.TempDir(), "export")
	for _, step := range []struct {
		vm, commands string
		renews       bool
	}{
		{"db", "vm restart db", false},
		{"db", "vm migrate db --copy-storage", false},
		{"db", "vm snapshot create db a; vm snapshot revert db a --yes", true},
		{"db", "vm snapshot create db b --memory; vm snapshot revert db b --yes", true},
		{"db", "backup create db --store store --name first; vm disk rename db data other; vm restart db", false},
		{"db", "vm stop db; backup restore first --replace --start --yes", true},
		{"db", "vm delete db --yes; trash restore vm/db; vm start db", false},
		{"db", "vm set db --standby-rpo 1h; standby sync db; standby promote db --yes; vm set db --no-standby", false},
		{"copy", "backup restore first --name copy --start", true},
		{"clone", "vm clone db clone; vm start clone", true},
		{"imported", "vm export db --out " + export + "; vm import " + export + " --name imported --new-macs; vm start imported", true},
	} {
		run(step.commands)
		got, now := u.guestHardware(step.vm)
		if got != want || step.renews && seen[now] || !step.renews && now != id {
			t.Errorf("%+v: got %s, want %s; the generation ID %s became %s", step, got, want, id, now)
		}
		id = now
		seen[now] = true
	}
	run("vm create dc --os windows --memory 64MiB --disk 1MiB --hardware-version 3; vm snapshot create dc a")
	u.says("vm show dc", "machine version")
	u.says("vm snapshot revert dc a --plan", "--generation-id")
	u.says("vm set dc --standby-rpo 1h --plan", "--generation-id")
	run("vm snapshot create dc b --memory; vm set dc --generation-id on")
	u.says("vm snapshot revert dc a --plan", "new generation ID")
	run("vm restart dc; vm snapshot revert dc b --yes")
	u.eventually("the ID is pending", func() bool { return strings.Contains(u.must("vm show dc").out, "generation_id: ") })
}

func TestEveryWayToSwapADiskRenewsTheGenerationID(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("backup-store create store --url " + t.TempDir() + " --recovery-key-out " + filepath.Join(t.TempDir(), "key"))
	for n, way := range []struct {
		steps  string
		renews bool
	}{
		{"detach VM data --delete; attach VM data --volume VM-past", true},
		{"rename VM data old; attach VM data --volume VM-past", true},
		{"attach VM new --volume VM-past; detach VM data --delete; rename VM new data", true},
		{"attach VM new --volume VM-past; rename VM data old; rename VM new data", true},
		{"rename VM data old; rename VM old data", false},
		{"rename VM data old; attach VM data --size 1MiB", false},
	} {
		name := fmt.Sprint("db", n)
		run := func(command string) { u.must(strings.ReplaceAll(command, "VM", name)) }
		run("vm create VM --memory 64MiB --disk 1MiB")
		run("vm disk attach VM data --size 1MiB")
		_, before := u.guestHardware(name)
		run("backup create VM --store store --name VM")
		run("backup restore VM --disk data --name VM-past")
		run("vm stop VM")
		for step := range strings.SplitSeq(way.steps, "; ") {
			run("vm disk " + step)
		}
		run("vm start VM")
		devices, after := u.guestHardware(name)
		if (after != before) != way.renews || strings.Contains(devices, ";  at") {
			t.Errorf("%s: the ID %s became %s, with the devices %s", way.steps, before, after, devices)
		}
	}
	u.must("vm create dc --os windows --memory 64MiB --disk 1MiB --hardware-version 3")
	u.must("backup create dc --store store --name dc")
	u.must("vm delete dc --yes")
	u.says("backup restore dc --plan", "--generation-id")
}
