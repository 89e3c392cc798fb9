//go:build lab

package cluster_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// killAgentOnce makes the first "mdadm --create" kill the agent, and go on without it.
const killAgentOnce = `cat >/usr/local/sbin/mdadm <<'END'
#!/bin/sh
[ "$1" = --create ] && rm /usr/local/sbin/mdadm && systemctl kill --signal KILL debvisor && sleep 20
exec /usr/sbin/mdadm "$@"
END
chmod +x /usr/local/sbin/mdadm`

// TestBlankDisksBecomeAPoolOnDebian runs the agent under its shipped unit. Only the hypervisor is simulated.
func TestBlankDisksBecomeAPoolOnDebian(t *testing.T) {
	h := withBinary(t, lab.StartStorageHost(t))
	h.put(filepath.Join(harness.Root(t), "docs/deployment/debvisor.service"), "/etc/systemd/system/debvisor.service")
	defer func() {
		if t.Failed() {
			out, _ := h.run("debvisor task list -o json; lsblk -f; journalctl -n 60", nil)
			t.Log(out)
		}
	}()
	h.must(`test -e /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_bad; ln -s /dev/disk/by-id/nvme-QEMU_NVMe_Ctrl_bad bad; mkfs.ext4 -q ./bad`)
	h.must(startSingleNode)
	h.soon("debvisor node list | grep live")
	t.Log(h.must("debvisor node disks host2"))

	const setup = "debvisor pool setup vms --node host2 --disk good --disk bad"
	refused := func(command string) { t.Log(h.must(command + " 2>&1 && exit 1; test $? = 4")) }
	refused(setup)
	h.must("mount ./bad /mnt")
	refused("debvisor node wipe-disk host2 bad --yes")
	h.must("umount /mnt; debvisor node wipe-disk host2 bad --yes")
	t.Log(h.must(setup + " --plan"))
	h.must(killAgentOnce)
	h.must(setup + " --wait=false")
	h.until("debvisor task list | grep setup_pool | grep -E 'host2 +(done|failed)'")
	t.Log(h.must("test ! -e /usr/local/sbin/mdadm; debvisor task list | grep setup_pool | grep done; debvisor node disks host2"))
	h.must("lvcreate -V 8M -n v debvisor-vms/thin; echo precious >/dev/debvisor-vms/v; mdadm --wait /dev/md/vms-* || true")
	refused("debvisor node wipe-disk host2 bad --yes")

	const readable = "head -n1 /dev/debvisor-vms/v | grep precious"
	h.powerCycle()
	h.until(readable + " && grep -F '[UU]' /proc/mdstat")
	h.must("wipefs --all --force ./bad") // without its partition table, this member is missing at the next boot
	h.powerCycle()
	h.until(readable + " && grep -F '[2/1]' /proc/mdstat")
	h.until("debvisor node hardware host2 | grep -E 'md +failing'")
	t.Log(h.must("debvisor node disks host2; debvisor node hardware host2"))
}
