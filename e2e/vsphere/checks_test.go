//go:build e2e

package vsphere_test

import (
	"os"
	"strings"
	"testing"

	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/e2e/fakevsphere"
)

func TestABlockedVMHasARemedyAndKeepsRunning(t *testing.T) {
	s := smallSite(t)
	type state = *mo.VirtualMachine
	edits := map[string]func(state){
		"encrypted":     func(vm state) { vm.Config.KeyId = &types.CryptoKeyId{KeyId: "1"} },
		"suspended":     func(vm state) { vm.Runtime.PowerState = types.VirtualMachinePowerStateSuspended },
		"consolidation": func(vm state) { vm.Runtime.ConsolidationNeeded = true },
		"inaccessible":  func(vm state) { vm.Config = nil },
		"rdm":           func(vm state) { fakevsphere.FirstDisk(vm).Backing = &types.VirtualDiskRawDiskMappingVer1BackingInfo{} },
		"unit":          func(vm state) { fakevsphere.FirstDisk(vm).UnitNumber = new(int32(200)) },
		"shared":        func(vm state) { flat(vm).Sharing = "sharingMultiWriter" },
		"nonpersistent": func(vm state) { flat(vm).DiskMode = "independent_nonpersistent" },
		"tools":         func(vm state) { vm.Guest.ToolsRunningStatus = "guestToolsNotRunning" },
		"vcenter":       func(vm state) { vm.Guest.Net[0].IpAddress = []string{"127.0.0.1"} },
		"huge":          func(vm state) { vm.Config.Hardware.MemoryMB = 512 << 10 },
		"Twin 1":        func(state) {},
		"twin_1":        func(state) {},
	}
	for name, edit := range edits {
		s.add(fakevsphere.VM{Name: name, Running: true}).Edit(edit)
	}
	s.add(fakevsphere.VM{Name: "unmapped", Running: true, Network: fakevsphere.PortGroup})
	s.add(fakevsphere.VM{Name: "web"})
	blocked := strings.Repeat("blocked ", len(edits)+1)
	listed := s.expect("list", 0, blocked+"ready")
	for _, vm := range listed.Items[:len(edits)+1] {
		if vm.Problems[0].Next == "" {
			t.Errorf("no remedy: %+v", vm)
		}
	}
	s.expect("import * --shutdown --plan", failed, blocked+"ready")
	if listed.Fits || !s.expect("list Twin* twin* --name twin_1=other", 0, "ready ready").Fits || len(s.vms()) > 0 {
		t.Error("the plans misjudge the capacity, or have created a VM")
	}
	s.expect("import * --shutdown", failed, blocked+"imported")
	if s.source.Calls("ShutdownGuest") > 0 {
		t.Error("a blocked VM was shut down")
	}
}

func TestOnlyAVMThatCanMoveIsShutDown(t *testing.T) {
	s := smallSite(t)
	db := s.add(fakevsphere.VM{Name: "db", Running: true, MemoryMiB: 40 << 10})
	web := s.add(fakevsphere.VM{Name: "web", Running: true, MemoryMiB: 40 << 10})
	s.expect("import db", failed, "blocked")
	s.expect("import db --shutdown --pool gone", failed, "blocked")
	s.Must("network", "create", "typo", "--driver", "bridge", "--bridge", "br9")
	if r := s.Must("vsphere", "list", "db", "--network", "typo"); !strings.Contains(r.Stdout, "br9") {
		t.Errorf("the missing bridge is not named: %v", r)
	}
	s.Must("tenant", "create", "small")
	s.Must("tenant", "set", "small", "--quota-disk", "6MiB")
	if r := s.expect("list --tenant small --network none", 0, "ready blocked"); !strings.HasPrefix(r.Items[1].Problems[0].Field, "quota") {
		t.Errorf("the quota is ignored: %+v", r)
	}
	s.source.Disturb(fakevsphere.Faults{Lacks: "VApp.Export"})
	s.expect("import db --shutdown", failed, "blocked")
	s.source.Disturb(fakevsphere.Faults{IgnoresShutdown: true})
	s.expect("import db --shutdown --shutdown-timeout 1s", failed, "failed")
	if !db.On() {
		t.Fatal("the VM was stopped")
	}
	s.source.Disturb(fakevsphere.Faults{})
	s.expect("import * --shutdown", failed, "imported blocked") // only one of them fits
	s.expect("import * --shutdown", failed, "imported blocked")
	s.Must("vm", "delete", "db", "--yes")
	s.expect("list web", 0, "ready")
	s.source.Host.Close()
	s.expect("import web --shutdown", failed, "blocked")
	if !web.On() {
		t.Error("a VM that cannot move was shut down")
	}
}

func TestThePasswordGoesOnlyToAVerifiedServer(t *testing.T) {
	s := smallSite(t)
	s.add(fakevsphere.VM{Name: "web", Folder: "Shop"})
	s.Env = append(s.Env, "VSPHERE_THUMBPRINT=")
	refused := func(status int, flags string) {
		t.Helper()
		if r := s.Wants(status, strings.Fields("vsphere list "+flags)...); strings.Contains(r.Stdout+r.Stderr, "canary") {
			t.Errorf("the output has the password: %v", r)
		}
	}
	logins := s.source.Calls("Login")
	refused(forbidden, "")
	refused(forbidden, "--ca-file "+s.CAFile())
	refused(forbidden, "--thumbprint "+soap.ThumbprintSHA256(s.source.Host.Certificate()))
	refused(usage, "--thumbprint :")
	refused(usage, "--server http://"+s.source.API.URL.Host)
	refused(usage, "--server root:canary@"+s.source.API.URL.Host)
	if s.source.Calls("Login") != logins {
		t.Fatal("the password was sent")
	}
	ca, err := s.source.API.CertificateFile()
	s.check(err)
	s.Env = append(s.Env, "VSPHERE_CA_FILE="+ca, "VSPHERE_PASSWORD=wrong canary")
	refused(forbidden, "")
	file := t.TempDir() + "/password"
	s.check(os.WriteFile(file, []byte("\ufeff"+fakevsphere.Password+"\r\n"), 0o600))
	refused(notFound, "Shop --password-file "+file)
	refused(usage, "--network Typo=vm-network --password-file "+file)
	s.expect("import Shop/ --password-file "+file, 0, "imported")
}
