//go:build lab

package cluster_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	storagePackages = ", multipath-tools, open-iscsi, tgt, nfs-kernel-server"

	// startArray serves two targets on two addresses: 1 for the pool, and 2 for a LUN that the pool does not use.
	startArray = `apt-get install --yes --no-install-recommends tgt
ip address add 10.0.0.11/24 dev host0
systemctl start tgt
for n in 1 2; do
  truncate -s 2G /srv/lun$n
  tgtadm --lld iscsi --mode target --op new --tid $n --targetname iqn.2026-01.invalid:lun$n
  tgtadm --lld iscsi --mode logicalunit --op new --tid $n --lun 1 --backing-store /srv/lun$n
  tgtadm --lld iscsi --mode logicalunit --op update --tid $n --lun 1 --params thin_provisioning=1
  tgtadm --lld iscsi --mode target --op bind --tid $n --initiator-address ALL
done`
	connectLUNs = `sed -i 's/^node.startup = manual/node.startup = automatic/' /etc/iscsi/iscsid.conf
systemctl start iscsid multipathd
multipathd reconfigure
iscsiadm --mode discovery --type sendtargets --portal 10.0.0.1
iscsiadm --mode discovery --type sendtargets --portal 10.0.0.11
iscsiadm --mode node --login`
	poolLUN  = "360000000000000000e00000000010001"
	otherLUN = "360000000000000000e00000000020001"

	// The NFS server must wait neither for DNS, which the lab lacks, nor for the dead LUN, which it would probe without an fsid.
	exportShares = `: >/etc/resolv.conf
mkdir -p '/export/Büro & VMs' /export/backups
echo '/export 10.0.0.2(rw,sync,no_subtree_check,no_root_squash,fsid=1)' >/etc/exports
echo '10.0.0.2 nas' >>/etc/hosts
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf
systemctl restart nfs-server`
)

// TestTheSANAndNASGuidesWorkOnDebian runs the package on Debian 13 with systemd, udev, open-iscsi, multipathd and AppArmor. A guest
// would boot too slowly under two layers of emulation, so its confined QEMU process writes in its place.
func TestTheSANAndNASGuidesWorkOnDebian(t *testing.T) {
	lab.Require(t)
	deb := buildPackage(t, newVersion)
	first, second := lab.StartStockHosts(t, packageRelations(t, deb)+storagePackages)
	array, h := stockHost{first, t}, stockHost{second, t}
	t.Cleanup((&installation{t: t, first: array, second: h}).showLogs)
	array.until("true")
	array.must(startArray)
	h.until("true")
	h.put(deb, filepath.Base(deb))
	h.must("dpkg --install debvisor_*.deb")
	h.must(quickAppArmor)
	h.must(strings.Replace(startSingleNode, `hypervisor = "sim"\n`, "", 1))
	h.until("debvisor node list | grep live")
	hasText(t, h.must("systemctl show -p ControlGroup debvisor"), "/debvisor.slice/")
	step := func(name string, run func(stockHost)) bool {
		return t.Run(name, func(t *testing.T) { run(stockHost{h.StockHost, t}) })
	}
	if step("pool", stockHost.createSANPool) {
		step("snapshots", stockHost.useSANSnapshots)
		step("dead LUN", func(h stockHost) { h.loseOtherLUN(stockHost{first, h.t}) })
		step("more space", func(h stockHost) { h.growLUN(stockHost{first, h.t}) })
		step("NAS", stockHost.moveToNAS)
	}
}

// qemuIO runs a command of qemu-io on the first disk of the host's only guest, inside its QEMU process.
func (h stockHost) qemuIO(command string) {
	h.t.Helper()
	const script = `id=$(virsh -q list --uuid)
virsh -q qemu-monitor-command $id --hmp info block | sed -n 's/ *Attached to: *//p' | head -n 1 >device
virsh -q qemu-monitor-command $id --hmp qemu-io -d "$(cat device)" '"%s"'
tail -n 3 /var/log/libvirt/qemu/$(virsh -q domname $id).log`
	out := h.must(fmt.Sprintf(script, command))
	if strings.Contains(out, "failed") || !strings.Contains(out, " bytes at offset ") {
		h.t.Fatalf("%s: %s", command, out)
	}
}

func (h stockHost) createSANPool() {
	guide := readFile(h.t, "../../docs/guide/san.md")
	indented := func(language string) string {
		_, text, _ := strings.Cut(guide, "   ```"+language+"\n")
		text, _, _ = strings.Cut(text, "   ```")
		return text
	}
	h.write("/etc/multipath.conf", strings.NewReader(indented("text")))
	h.must(connectLUNs)
	h.until("test $(multipath -ll | grep -c 'active ready') = 4")
	h.until("udevadm settle; test -b /dev/mapper/" + poolLUN)
	h.must("debvisor pool create san --driver san --volume-group vms || true")
	h.until(`debvisor pool show san | grep 'does not see volume group vms'`)
	h.must(strings.Replace(indented("sh"), "WWID", poolLUN, 1))
	h.must("debvisor vm create db --memory 64MiB --disk 256MiB --pool san --network none --no-wait")
	h.until("debvisor vm list | grep '^db *running'")
	hasText(h.t, h.must("cat /proc/$("+qemuPID+")/attr/current"), "(enforce)")
	hasText(h.t, h.must("virsh dumpxml $(virsh -q list --uuid)"), "discard_no_unref='on'")
	h.qemuIO("write -P 1 0 8M")
}

// useSANSnapshots checks that the deletion of a snapshot sends the array no discard.
func (h stockHost) useSANSnapshots() {
	const discards = "awk '{print $12}' /sys/block/$(basename $(realpath /dev/vms/disk-*))/stat"
	h.must(`test "$(lsblk --nodeps --bytes --noheadings --output DISC-MAX /dev/vms/disk-*)" -gt 0`)
	h.must("debvisor vm snapshot create db before")
	h.qemuIO("write -P 2 0 4M")
	before := h.must(discards)
	h.must("debvisor vm snapshot delete db before --yes")
	h.until("virsh -q qemu-monitor-command $(virsh -q list --uuid) --hmp info snapshots | grep 'no snapshot'")
	if after := h.must(discards); after != before {
		h.t.Errorf("the volume had received %s discards, and now %s", before, after)
	}
	h.qemuIO("read -P 2 0 4M")
}

// loseOtherLUN leaves a map without paths, which queues every read.
func (h stockHost) loseOtherLUN(array stockHost) {
	array.must("tgtadm --lld iscsi --mode target --op delete --tid 2 --force")
	h.must("systemd-run --unit=reader dd if=/dev/mapper/" + otherLUN + " of=/dev/null count=1 iflag=direct")
	h.until("test $(multipathd show map " + otherLUN + " topology | grep -c failed) = 2")
	h.must("debvisor volume create second --pool san --size 16MiB --node host2")
	h.until("debvisor volume list | grep 'second .*ready'")
	h.must("systemctl is-active reader; multipathd disablequeueing map " + otherLUN)
}

// growLUN gives tgt a LUN of the new size, because it cannot resize one.
func (h stockHost) growLUN(array stockHost) {
	array.must(`truncate -s 3G /srv/lun1
tgtadm --lld iscsi --mode logicalunit --op delete --tid 1 --lun 1
tgtadm --lld iscsi --mode logicalunit --op new --tid 1 --lun 1 --backing-store /srv/lun1`)
	h.until("iscsiadm --mode node --targetname iqn.2026-01.invalid:lun1 --rescan; multipathd resize map " + poolLUN)
	h.must(strings.Replace(codeBlock(h.t, "san.md", "Space", "sh", 0), "WWID", poolLUN, 1))
	h.must("debvisor volume create large --pool san --size 2GiB --node host2")
	h.until("debvisor volume list | grep 'large .*ready'")
	h.qemuIO("read -P 1 4M 4M")
}

// moveToNAS mounts one server under two names, which the kernel lists under the first.
func (h stockHost) moveToNAS() {
	h.must(exportShares)
	h.must("debvisor pool create nas --nfs '10.0.0.2:/export/Büro & VMs' --mount-options defaults,tcp,_netdev")
	h.must("debvisor backup-store create vault --nfs nas:/export/backups --recovery-key-out vault.key")
	h.must("debvisor volume move db-root --pool nas")
	h.qemuIO("write -P 3 0 1M")
	h.writeDuringBackup("moved")
	h.must("debvisor vm delete db --purge --yes")
	h.must("debvisor backup restore moved --name copy --pool nas --yes; debvisor vm start copy --no-wait")
	h.until("debvisor vm list | grep '^copy *running'")
	h.qemuIO("read -P 3 0 1M")
	h.qemuIO("read -P 2 1M 3M")
	h.qemuIO("read -P 1 4M 4M")
	h.qemuIO("read -P 4 240M 1M")
	h.must("debvisor health pool/nas; debvisor health backup_store/vault")
}

// writeDuringBackup has the confined, unprivileged QEMU save old blocks in a directory outside the agent's own.
func (h stockHost) writeDuringBackup(name string) {
	h.must(`mkdir /srv/scratch; echo 'backup_scratch_dir = "/srv/scratch"' >>/etc/debvisor/agent.hcl; systemctl restart debvisor`)
	h.until("debvisor vm list | grep '^db *running'")
	h.must("test $(stat -c %U /proc/$(" + qemuPID + ")) = libvirt-qemu")
	h.qemuIO("write -P 4 240M 1M")
	h.must(`virsh -q qemu-monitor-command $(virsh -q list --uuid) --hmp qemu-io -d "$(cat device)" '"write -s /dev/urandom 16M 32M"'`)
	h.must("debvisor backup create db --store vault --bandwidth 512KiB --no-wait --name " + name)
	h.until("virsh -q qemu-monitor-command $(virsh -q list --uuid) --hmp info block | grep dv-cbw-")
	h.must("ls -l /proc/$(" + qemuPID + ")/fd | grep /srv/scratch/")
	h.qemuIO("write -P 5 240M 1M")
	h.until("debvisor backup list | grep '^" + name + " .*ready'")
}
