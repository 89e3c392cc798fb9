//go:build linux

package cli

import (
	"fmt"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestOnlyThoseWhoMayGrantASettingBringItBack(t *testing.T) {
	t.Parallel()
	u, dir := userOfDev(t, t.TempDir()), t.TempDir()
	const mac, warning = "00:00:5e:00:01:01", "permission to update nodes"
	read := func(name string) (vm api.VM) {
		decodeJSON(t, u.must("vm show "+name+" -o json"), &vm)
		return vm
	}
	expect := func(name string, weight int, granted bool) {
		t.Helper()
		vm := read(name)
		if nic := vm.NICs[0]; vm.CPUWeight != weight || (nic.AntiSpoof == api.SwitchOff) != granted || (nic.MAC == mac) != granted {
			t.Errorf("%s has the weight %d and the NIC %+v", name, vm.CPUWeight, nic)
		}
	}
	regainedAllButSpoofing := func() { // going back ends no protection
		t.Helper()
		if vm := read("shop"); vm.CPUWeight != 500 || vm.NICs[0].MAC != mac || vm.NICs[0].AntiSpoof == api.SwitchOff {
			t.Errorf("shop has the weight %d and the NIC %+v", vm.CPUWeight, vm.NICs[0])
		}
	}
	declare := func(weight int, nic string) {
		u.must("apply --yes -f " + writeIn(t, dir, "vm.hcl", fmt.Sprintf(`vm "shop" {
  cpus       = 1
  memory     = "64MiB"
  power      = "off"
  cpu_weight = %d
  disk "root" { size = "1MiB" }
  nic {
    network = "lan"
    %s
  }
}`, weight, nic)))
	}
	u.must("network create lan --driver bridge --bridge br0")
	u.must("backup-store create vault --url " + filepath.Join(dir, "vault") + " --recovery-key-out " + filepath.Join(dir, "key"))
	developer := u.withNewKey("dev --role developer")
	declare(500, fmt.Sprintf("anti_spoof = \"off\"\nmac = %q", mac))
	granted := read("shop").Modified
	u.must("vm start shop")
	u.must("vm stop shop --force")
	u.must("vm snapshot create shop good")
	u.must("backup create shop --name monday")
	u.must("vm export shop --out " + filepath.Join(dir, "export"))

	developer.says("vm clone shop clone --plan", warning)
	developer.must("vm clone shop clone")
	expect("clone", 0, false)
	developer.says("backup restore monday --name copy", warning)
	expect("copy", 0, false)
	developer.says("vm import "+filepath.Join(dir, "export")+" --name imported", warning)
	expect("imported", 0, false)

	declare(200, `mac = "00:00:5e:00:01:02"`)
	developer.says("vm snapshot revert shop good --yes", warning)
	expect("shop", 200, false)
	developer.says(fmt.Sprintf("revert vm/shop --to %d --yes", granted), warning)
	expect("shop", 200, false)
	u.must("vm snapshot revert shop good --yes")
	regainedAllButSpoofing()

	awaitStopped := func() { // a restore in place needs that
		u.eventually("the node reports the VM as stopped", func() bool {
			var row struct{ Instance api.Instance }
			decodeJSON(t, u.must("vm show shop -o json"), &row)
			return row.Instance.State == api.InstanceStopped
		})
	}
	u.must("vm delete shop --yes")
	developer.says("trash restore vm/shop", warning)
	expect("shop", 0, false)
	awaitStopped()
	developer.says("backup restore monday --replace --yes", warning)
	expect("shop", 0, false)
	awaitStopped()
	u.must("backup restore monday --replace --yes")
	regainedAllButSpoofing()
}
