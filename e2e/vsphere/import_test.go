//go:build e2e

package vsphere_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevsphere"
)

func TestQEMUReadsTheSimulatorsStreams(t *testing.T) {
	s := &site{t: t}
	raw := t.TempDir() + "/disk"
	s.check(fakevsphere.RandomDisk(raw, 32*api.MiB+diskBytes, 1))
	f, err := os.Create(raw + ".vmdk")
	s.check(err)
	s.check(errors.Join(fakevsphere.WriteStream(f, raw, func(int64) bool { return true }), f.Close()))
	if r := harness.RunProgram(t, nil, "qemu-img", "compare", "-f", "raw", "-F", "vmdk", raw, f.Name()); r.Status != 0 {
		t.Error(r)
	}
}

func TestFiftyVMsMoveDespiteAKillAndAnExpiredLease(t *testing.T) {
	s := newSite(t, false, harness.Options{})
	bystander := s.add(fakevsphere.VM{Name: "bystander", Folder: "Office", Running: true})
	var vms []*fakevsphere.VM
	for i := range 50 {
		vms = append(vms, s.add(fakevsphere.VM{Name: fmt.Sprintf("vm%02d", i), Folder: "Shop", Running: i%2 == 0, MemoryMiB: 2048}))
	}
	const command = "import Shop/ --shutdown"
	p, _ := s.stall(command, "vm20")
	p.Kill()
	s.Wants(conflict, "vm", "start", "vm20")
	s.source.Disturb(fakevsphere.Faults{Grain: func(_ context.Context, vm string, disk int, offset int64) bool {
		return vm != "vm20" || disk != 1 || offset < api.MiB || s.source.Downloads(vms[20].Disks[1]) > 2
	}})
	s.expect(command, 0, strings.Repeat("imported ", 50))
	exports := s.source.Calls("ExportVm")
	s.expect(command, 0, strings.Repeat("imported ", 50))
	if s.source.Calls("ExportVm") != exports || s.source.Downloads(vms[20].Disks[0]) != 1 || s.source.Downloads(vms[20].Disks[1]) != 3 {
		t.Error("other disks than the unfinished ones were copied again")
	}
	if !bystander.On() || s.source.Calls("PowerOffVM_Task")+s.source.Calls("Destroy_Task")+s.source.Calls("ReconfigVM_Task") > 0 {
		t.Error("the import has done more than shut its VMs down")
	}
	for _, vm := range vms {
		s.compare(vm, vm.Name)
		s.Must("vm", "start", vm.Name) // together they exceed one node
	}
}

func TestACopyOfASourceThatHasRunIsNeverUsed(t *testing.T) {
	s := newSite(t, true, harness.Options{Nodes: 1})
	db := s.add(fakevsphere.VM{Name: "db"})
	s.add(fakevsphere.VM{Name: "web"})
	runBriefly := func() {
		s.check(db.Power(t.Context(), true))
		s.rewrite(db)
		s.check(db.Power(t.Context(), false))
	}
	p, proceed := s.stall("import * --parallel 1", "db")
	s.until("the lease is renewed", func() bool { return s.source.Calls("HttpNfcLeaseProgress") > 0 })
	runBriefly()
	proceed()
	if status := p.Exit(t, patience); status != failed || s.source.Leases() > 0 {
		t.Fatalf("exit status %d with %d open leases:\n%s", status, s.source.Leases(), p.Log())
	}
	s.expect("list", 0, "incomplete imported")
	s.Wants(conflict, "vm", "start", "db")

	p, _ = s.stall("import db", "db")
	p.Kill()
	s.rewrite(db) // without an event, as by a rollback to a snapshot
	db.Edit(func(vm *mo.VirtualMachine) { flat(vm).ContentId = "other" })
	s.expect("import db", 0, "imported")
	s.compare(db, "db")

	runBriefly()
	s.Must("vm", "rename", "db", "moved")
	s.expect("import db", failed, "blocked")
	s.Must("vm", "delete", "moved", "--yes")
	s.expect("import db", 0, "imported")
	s.compare(db, "db")
}

func flat(vm *mo.VirtualMachine) *types.VirtualDiskFlatVer2BackingInfo {
	return fakevsphere.FirstDisk(vm).Backing.(*types.VirtualDiskFlatVer2BackingInfo)
}

func TestAVMKeepsItsSettingsAndGetsItsMappings(t *testing.T) {
	s := smallSite(t)
	const notes = "Büro \"2\" |41\nmemSize = \"1\""
	s.add(fakevsphere.VM{Name: "File Server", Network: fakevsphere.PortGroup, MemoryMiB: 512}).Edit(func(vm *mo.VirtualMachine) {
		vm.Config.Annotation = notes
		vm.Config.GuestId = "windows2019srv_64Guest"
		vm.Config.Firmware = "efi"
		vm.Config.BootOptions = &types.VirtualMachineBootOptions{EfiSecureBootEnabled: new(true)}
		vm.Config.BootOptions.BootOrder = append(vm.Config.BootOptions.BootOrder,
			&types.VirtualMachineBootOptionsBootableDiskDevice{DeviceKey: fakevsphere.FirstDisk(vm).Key})
	})
	s.Must("network", "create", "dmz", "--driver", "isolated")
	s.Must("pool", "create", "fast", "--path", t.TempDir())
	s.expect("import * --start --network vm-network --network DC0_DVPG0=dmz --pool LocalDS_0=fast", 0, "imported")
	vm := s.vms()[0]
	got := fmt.Sprintln(vm.Name, vm.Power, vm.OS, vm.SecureBoot, vm.MemoryBytes/api.MiB, vm.NICs[0].Network, vm.NICs[0].MAC,
		vm.Disks[0].BootOrder, vm.Disks[1].Pool)
	if got != "file-server on windows on 512 dmz 00:50:56:00:00:01 1 fast\n" || vm.Description != notes || vm.SMBIOS.UUID == "" {
		t.Errorf("got %+v", vm)
	}
}

// peakMiB adds up the peak memory of a process and its children.
func (s *site) peakMiB(pid string) (total int) {
	status, err := os.ReadFile("/proc/" + pid + "/status")
	s.check(err)
	_, peak, _ := strings.Cut(string(status), "VmHWM:")
	_, err = fmt.Sscan(peak, &total)
	s.check(err)
	total /= 1024
	others, err := filepath.Glob("/proc/[0-9]*")
	s.check(err)
	for _, dir := range others {
		if status, err := os.ReadFile(dir + "/status"); err == nil && strings.Contains(string(status), "PPid:\t"+pid+"\n") {
			total += s.peakMiB(filepath.Base(dir))
		}
	}
	return total
}

func TestMemoryStaysBelow200MiB(t *testing.T) {
	s := smallSite(t)
	large := t.TempDir() + "/large.raw"
	s.check(fakevsphere.RandomDisk(large, 384*api.MiB, 1))
	for i := range 4 {
		s.add(fakevsphere.VM{Name: fmt.Sprint("large", i), Disks: []string{large}})
	}
	s.add(fakevsphere.VM{Name: "small"})
	node := fmt.Sprint(s.Nodes[0].PID())
	idle := s.peakMiB(node)
	p, proceed := s.stall("import *", "small")
	s.until("the large disks are copied", func() bool { return s.source.Calls("HttpNfcLeaseComplete") == 5 })
	client := s.peakMiB(fmt.Sprint(p.PID()))
	proceed()
	if p.Exit(t, patience) != 0 {
		t.Fatal(p.Log())
	}
	growth := s.peakMiB(node) - idle
	t.Logf("both client programs: %d MiB; growth of the node: %d MiB", client, growth)
	if client >= 200 || growth >= 200 {
		t.Error("the import needs too much memory")
	}
}
