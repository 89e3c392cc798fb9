//go:build linux

package cli

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestEverydayVMCommands(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	for _, name := range []string{"a", "b", "c"} {
		u.must("vm create " + name + " --memory 64MiB --image tiny")
	}
	u.must("vm label a env=test old=1")
	u.must("vm tag b env=test")
	u.must("vm label -l env=test team=shop old=")
	u.says("vm show a", "env=test,team=shop", "a-root")
	u.says("vm pause -l team=shop", "vm a is paused", "vm b is paused")
	u.says("vm resume a", "vm a is running")
	u.says("vm shutdown -l env=test", "vm a is stopped", "vm b is stopped")
	u.says("vm reboot c", "vm c is running")
	u.says("vm disk resize c root --size 1GiB", "1 GiB")
	u.says("vm disk resize c root --size +1GiB", "2 GiB")
	u.says("vm disk list c", "2 GiB")
	u.must("vm set a --os windows")
	var vm api.VM
	decodeJSON(t, u.must("vm show a -o json"), &vm)
	if vm.OS != api.OSWindows || vm.Firmware != "bios" || vm.Disks[0].Bus != "virtio" || vm.TPM {
		t.Errorf("--os changed the hardware: %+v", vm)
	}
	u.must("vm protect a")
	u.refuses(map[string]string{
		"vm delete -y -l env=": "requires a key and a value", "vm stop -l env=prod": "no VM of tenant default matches env=prod",
		"vm stop c -l env=test": "either names or --label", "vm stop -l env=a,env=b": "names a key twice", "vm label c": "KEY=VALUE",
		"vm set c --label env=test":         "either a name or --label",
		"vm disk resize c data --size 3GiB": "has no disk data", "vm disk resize c root --size 1GiB": "--size",
		"vm delete -y -l env=test": "protected", "vm delete -l env=test": "use --yes", "vm list -l env!=test": "only key=value",
		"vm create x --cdrom ./x.iso": "image create x --file ./x.iso", "vm create x --os windows --tpm=false": "--secure-boot=false",
	})
	u.says("vm set c", "unchanged")
	u.must("node log-level node1 info")
	u.says("node log node1", "log level changed")
}

func TestCommandsFromHabitPointToTheRightOne(t *testing.T) {
	t.Parallel()
	root := newRoot()
	for path, aliases := range habitAliases {
		words := strings.Fields(path)
		for _, alias := range aliases {
			if cmd, _, _ := root.Find(append(words[:len(words)-1:len(words)-1], alias)); cmd.CommandPath() != "debvisor "+path {
				t.Errorf("%s is not an alias of %s", alias, path)
			}
		}
	}
	for words, hint := range topics {
		got := runIn(t, nil, append(strings.Fields(words), "web", "--size", "1", "--help")...)
		if got.status != statusUsage || !strings.Contains(got.err, "see "+hint) {
			t.Errorf("%s: %+v", words, got)
		}
	}
}

func TestSetAndCreateChangeOnlyWhatIsGiven(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("tenant create shop --description Shop")
	u.must("tenant set shop --quota-vms 0 --quota-memory 4GiB -l tier=gold")
	u.says("tenant show shop", "vms=0,memory=4 GiB", "Shop", "tier=gold")
	u.must("tenant set shop --quota-vms= --quota-memory=")
	var tenant api.Tenant
	if decodeJSON(t, u.must("tenant show shop -o json"), &tenant); tenant.Quota != nil || tenant.Description != "Shop" {
		t.Errorf("%+v", tenant)
	}
	u.must("firewall create web --ingress tcp/80 --egress udp/53")
	u.must("firewall set web --add-ingress tcp/22@10.0.0.1 --add-ingress tcp/80")
	u.says("firewall show web", "tcp/80 tcp/22@10.0.0.1/32", "udp/53")
	u.must("firewall set web --remove-ingress tcp/22@10.0.0.1 --egress tcp/443")
	u.says("firewall show web", "tcp/80\n", "tcp/443\n")
	u.must("network create lan --bridge br0")
	u.says("network set lan --mtu 9000 --plan", "mtu = 9000")
	u.says("pool set local --reserve 1MiB --plan", `reserve = "1MiB"`)
	u.says("cluster set --cpu-overcommit 2 --trash-retention 0s --plan", "cpu_overcommit = 2", `trash_retention = "0s"`)
	if got := u.run(t, "role", "create", "night", "--rule", "verbs=start,stop kinds=vm windows=Mon-Fri 08:00-18:00 labels=env=test",
		"--inherits", "viewer"); got.status != 0 {
		t.Fatal(got)
	}
	u.run(t, "role", "set", "night", "--add-rule", "effect=deny verbs=delete kinds=*")
	var role api.Role
	decodeJSON(t, u.must("role show night -o json"), &role)
	if len(role.Rules) != 2 || role.Rules[0].Windows[0] != "Mon-Fri 08:00-18:00" || role.Rules[0].Labels["env"] != "test" {
		t.Errorf("%+v", role)
	}
	u.run(t, "oidc", "create", "corp", "--issuer", "https://login.invalid", "--client-id", "x", "--grant", "group=Domain Admins roles=admin")
	u.says("oidc show corp", "Domain Admins=admin")
	for _, group := range []string{"*", "dev"} {
		r := u.run(t, "oidc", "set", "corp", "--add-grant", "group="+group+" roles=viewer")
		if r.status != statusDone || strings.Contains(r.err, "never") != (group == "dev") {
			t.Errorf("only a grant after the one for everyone gets a warning; %s: %v", group, r)
		}
	}
	u.must("software-license create db --vms app=db --metric vcpu --owned 16")
	u.must("software-license set db --owned 32")
	u.says("software-license show db", "app=db", "32")
	u.refuses(map[string]string{
		"network set lan": "no setting was given", "network set lan --mtu big": "--mtu: must be a whole number",
		"network set lan --mtu 1": "--mtu: ", "network set gone --mtu 1500": "does not exist", "role create night": "exists",
		"role set night --rule verb=start": `attribute "verb"`, "role set night --rule start": "expected ATTRIBUTE=VALUE",
		"firewall set web --remove-ingress tcp/81": "there is no rule tcp/81", "role show admin": "built-in",
		"tenant set shop --quota-memory 4096": "needs a unit", "bmc create node1": "--password-secret: ",
	})
}

func TestImportOfAnOVAAndAProxmoxVM(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("qemu-img"); err != nil {
		t.Skip("requires qemu-img: install the Debian package qemu-utils")
	}
	u, dir := userOfDev(t, t.TempDir()), t.TempDir()
	for _, name := range []string{"virtualbox.ovf", "100.conf"} {
		text, err := os.ReadFile("../../../../internal/service/vmimport/lib/vmsource/testdata/" + name)
		if err != nil {
			t.Fatal(err)
		}
		writeIn(t, dir, name, string(text))
	}
	content := bytes.Repeat([]byte("\x01disk\x02\x03\x04"), 2<<20/8)
	writeIn(t, dir, "vm-100-disk-0", string(content))
	pack := exec.Command("sh", "-ec", `cp vm-100-disk-0 padded; truncate -s 16M padded
		qemu-img convert -f raw -O vmdk -o subformat=streamOptimized padded disk1.vmdk
		tar -cf good.ova virtualbox.ovf disk1.vmdk; truncate -s 66000 disk1.vmdk; tar -cf cut.ova virtualbox.ovf disk1.vmdk`)
	pack.Dir = dir
	if out, err := pack.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	pve := "vm import " + dir + "/100.conf --disk scsi1=none --disk efidisk0=none"
	u.must("network create shop --driver vlan --bridge vmbr0 --vlan 20")
	before := u.must("volume list -o json").out
	u.says(pve+" --plan", "dropped  hostpci0", "vmbr0.20 becomes network shop", "+ vm shop-example-com")
	u.refuses(map[string]string{
		"vm import " + dir + "/cut.ova --network shop": "disk1.vmdk", "vm import " + dir + "/good.ova --network gone": "gone",
		"vm import " + dir + "/good.ova --network LAN=shop": "NAT", pve + " --pool gone": "gone",
	})
	if after := u.must("volume list -o json").out; after != before {
		t.Errorf("a plan or a refused import left a volume: %s", after)
	}
	u.must(pve + " --name pve")
	u.says("vm nic list pve", "bc:24:11:0a:0b:0c", "shop")
	u.must("vm import " + dir + "/good.ova --name box --network none")
	u.says("vm start box", "vm box is running")
	u.must(fmt.Sprintf("vm export box --to %s/back", dir))
	if out, err := exec.Command("qemu-img", "compare", filepath.Join(dir, "back/box-disk0.qcow2"), filepath.Join(dir, "vm-100-disk-0")).
		CombinedOutput(); err != nil {
		t.Errorf("the imported disk differs: %v: %s", err, out)
	}
	u.refuses(map[string]string{
		pve + " --name twin": "--new-macs", "vm import " + dir + "/good.ova --name box": "exists",
	})
}
