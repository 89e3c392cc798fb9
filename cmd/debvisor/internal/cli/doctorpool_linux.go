package cli

import (
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// checkPools says for each driver of pools that needs more than every node has
// whether this machine has it. Where it does not, pools of that driver leave this
// node out; nothing else is missing.
func checkPools(hypervisor string) []check {
	ceph := checkPoolDriver("rbd pools", []string{"rbd", "ceph"}, "/usr/lib/*/qemu/block-rbd.so", "apt install ceph-common qemu-block-extra")
	if why := api.Unsupported(hypervisor, api.CapCeph); why != nil {
		ceph = check{Name: ceph.Name, State: checkSkipped, Detail: why.Message}
	}
	return []check{
		ceph,
		checkPoolDriver("lvm-thin pools", []string{"lvm", "thin_check"}, "", "apt install lvm2 thin-provisioning-tools"),
		checkPoolDriver("zfs pools", []string{"zfs", "udevadm"}, "", "apt install zfs-dkms zfsutils-linux udev (with contrib enabled)"),
	}
}

// checkPoolDriver looks for programs, and for a part of QEMU where one is named.
func checkPoolDriver(name string, programs []string, module, install string) check {
	var missing []string
	for _, program := range programs {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, program)
		}
	}
	if module != "" {
		if found, err := filepath.Glob(module); err != nil || len(found) == 0 {
			missing = append(missing, filepath.Base(module)+" (QEMU module)")
		}
	}
	if len(missing) > 0 {
		return check{Name: name, State: checkSkipped, Detail: "unavailable: " + strings.Join(missing, " and ") + " missing",
			Next: "to use these pools, run: " + install}
	}
	return check{Name: name, State: checkOK, Detail: "all required programs are installed"}
}
