//go:build lab

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	serverRoomPatience = 2 * time.Minute

	startNAS = `mkdir -p /export/{vms,copy,backups,smb,manual}
echo '/export 10.0.0.2(rw,sync,no_subtree_check,no_root_squash)' >/etc/exports
printf '[nfsd]\ngrace-time=10\nlease-time=10\n' >/etc/nfs.conf
printf '[global]\nload printers = no\n[VM Backups]\npath = /export/smb\nwritable = yes\n' >/etc/samba/smb.conf
cat password password | smbpasswd -s -a root
printf 'table ip outage {\nchain in {\ntype filter hook input priority 0; tcp dport { 139, 445, 2049 } drop\n}\n}\n' >/etc/nftables.conf
systemctl enable --now nfs-server smbd`
	startSingleNode = `printf 'hypervisor = "sim"\nhost_commands = true\n' >/etc/debvisor/agent.hcl
debvisor init --name host2 --advertise 10.0.0.2:7443 --key-file /root/key >/dev/null
echo 'export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_KEY_FILE=/root/key DEBVISOR_CACERT=/var/lib/debvisor/ca.pem' >session
systemctl enable --now debvisor`
	buildHardware = `modprobe -a bonding dm-multipath dm-round-robin loop
mdadm --create /dev/md0 --run --assume-clean --bitmap=none --level=1 --raid-devices=2 /dev/nvme[01]n1
mkfs.ext4 -q /dev/md0; mount --mkdir /dev/md0 /srv/mirror
ip link add bond1 up type bond mode active-backup miimon 100; ip link set eth1 master bond1; ip link set eth2 master bond1
ip link add br0 up type bridge; ip link set bond1 master br0
truncate -s 8M lun; losetup /dev/loop1 lun; losetup /dev/loop2 lun
dmsetup create san --uuid mpath-1 --table '0 16384 multipath 2 queue_mode bio 0 1 1 round-robin 0 2 1 7:1 1 7:2 1'`
	nasPoint = "/mnt/debvisor/pools/nas-1"
)

// TestTheServerRoomWorksOnDebian runs the agent under its shipped unit. Only the hypervisor is simulated.
func TestTheServerRoomWorksOnDebian(t *testing.T) {
	h := withBinary(t, lab.StartStorageHost(t))
	h.put(filepath.Join(harness.Root(t), "docs/deployment/debvisor.service"), "/etc/systemd/system/debvisor.service")
	h.write("password", strings.NewReader("s3,cr et:%\n"))
	h.must(startNAS)
	h.must(buildHardware)
	h.must(startSingleNode)
	h.soon("debvisor node list | grep live")
	step := func(name string, run func(stockHost)) bool {
		return t.Run(name, func(t *testing.T) { run(stockHost{h.StockHost, t}) })
	}
	step("hardware", stockHost.breakHardware)
	mounted := step("pool", stockHost.addNASPool)
	step("stores", stockHost.addNASStores)
	if mounted && step("outage", stockHost.loseNAS) {
		step("removal", stockHost.removeNAS)
	}
	step("manual", stockHost.mountByHand)
	if t.Failed() {
		t.Log(h.must("journalctl -n 80 -u debvisor -u 'mnt-*'; grep /mnt /proc/mounts || true"))
	}
}

// soon is until for a script that is costly to repeat.
func (h stockHost) soon(script string, texts ...string) {
	h.t.Helper()
	harness.Until(h.t, serverRoomPatience, script, func() (bool, string) {
		out, err := h.run("sleep 3; "+script, nil)
		found := err == nil
		for _, text := range texts {
			found = found && strings.Contains(strings.Join(strings.Fields(out), " "), text)
		}
		return found, out
	})
}

func (h stockHost) refuses(script, text string) {
	h.t.Helper()
	out, err := h.run(script, nil)
	h.t.Logf("%s\n%s", script, out)
	if err == nil || !strings.Contains(out, text) {
		h.t.Errorf("got %v, want a failure with %q", err, text)
	}
}

func (h stockHost) breakHardware() {
	const show = "debvisor node show host2"
	h.must(`debvisor pool create mirror --path /srv/mirror; debvisor network create lan --bridge br0
debvisor vm create db --memory 128MiB --disk 8MiB --pool mirror; debvisor vm create web --memory 128MiB --network lan`)
	h.soon(show, "md0 md ok", "bond1 bond ok", "san multipath ok", "disk ok",
		"reliability is degraded", "serial number: bad; pools: mirror; VMs: default/db")
	h.must("mdadm /dev/md0 --fail /dev/nvme1n1; ip link set eth1 down; dmsetup message san 0 fail_path 7:2")
	h.soon(show, "lacks 1 of 2 disks, nvme1n1 has failed; pools: mirror; VMs: default/db", "eth1 is down; VMs: default/web",
		"1 of 2 paths up, loop2 is down")
	h.refuses("debvisor health", "vm default/db depends on RAID array md0")
	h.must("mdadm /dev/md0 --remove /dev/nvme1n1 --add /dev/nvme1n1; ip link set eth1 up; dmsetup message san 0 reinstate_path 7:2")
	h.soon(show, "md0 md ok", "bond1 bond ok", "san multipath ok")
}

func (h stockHost) addNASPool() {
	h.must("mkdir /srv/used; touch /srv/used/data")
	h.refuses("debvisor pool create nas-1 --nfs 10.0.0.2:/export/vms --path /srv/used", "not empty")
	h.refuses("debvisor pool create nas-1 --nfs 10.0.0.2:/export/typo", "No such file")
	h.must("debvisor pool set nas-1 --nfs 10.0.0.2:/export/vms")
	h.soon("debvisor pool mounts nas-1", "host2 mounted")
	h.must("debvisor vm create files --memory 128MiB --disk 8MiB --pool nas-1; ls /export/vms/volumes/*")
	h.must("grep '" + nasPoint + " nfs4 .*nosuid.*vers=4.2.*hard' /proc/mounts")
	h.refuses("debvisor pool set nas-1 --nfs 10.0.0.2:/export/copy", "vm default/files")
}

func (h stockHost) addNASStores() {
	const createSMB = `debvisor backup-store create smb --smb '\\10.0.0.2\VM Backups' --credential smb --recovery-key-out smb.key`
	const putPassword = "sed s/^/root:/ password >login; debvisor secret put smb --file login"
	h.must("debvisor backup-store create nfs --nfs 10.0.0.2:/export/backups --recovery-key-out nfs.key; ls /export/backups/config")
	h.must("echo root:wrong >login; debvisor secret put smb --file login")
	h.refuses(createSMB, "Permission denied")
	h.must(putPassword + "\n" + createSMB + "; ls /export/smb/config")
	h.must("debvisor backup create files --store smb; debvisor backup create files --store nfs")
	h.must("sed -i s/$/2/ password; cat password password | smbpasswd -s root; " + putPassword)
	h.soon("grep -qFf password /etc/debvisor/shares/*smb; debvisor backup-store scrub smb")
	h.must(`test "$(stat -c %a /etc/debvisor/shares/*)" = 600; journalctl -b >journal
test -z "$(grep -rlFf password journal /etc/systemd/system /proc/mounts /var/lib/debvisor)"`)
}

func (h stockHost) loseNAS() {
	id := strings.TrimSpace(h.must("systemctl enable -q nftables; sync; cat /proc/sys/kernel/random/boot_id"))
	h.must("systemctl start nftables")
	h.soon("debvisor health pool/nas-1 || true", "is unavailable")
	stopped := h.must("systemctl stop debvisor; systemctl show -p Result debvisor; journalctl -n 8 -u debvisor; systemctl start debvisor")
	h.t.Log(stopped)
	if strings.Contains(stopped, "Result=timeout") {
		h.t.Error("systemd had to kill the agent")
	}
	h.soon("debvisor health pool/nas-1 || true", "is unavailable")
	h.must("debvisor vm create other --memory 128MiB --disk 8MiB; debvisor pool mounts nas-1; debvisor node hardware host2")
	h.must("systemd-run --no-block sh -c 'sleep 1; pkill sshd; sync -f /; echo b >/proc/sysrq-trigger'")
	h.until("grep -v " + id + " /proc/sys/kernel/random/boot_id")
	h.soon("systemctl is-active multi-user.target; debvisor pool mounts nas-1", "host2 failed")
	h.t.Log(h.must("debvisor pool mounts nas-1; systemd-analyze critical-chain debvisor.service || true"))
	h.refuses("debvisor backup-store check nfs", "cannot use")
	h.refuses("touch "+nasPoint+"/stray", "not permitted")
	h.must(`test -z "$(find /mnt/debvisor -mindepth 3)"; nft flush ruleset`)
	h.soon("test $(grep -c /mnt/debvisor /proc/mounts) = 3; debvisor backup-store scrub smb; debvisor health pool/nas-1")
}

// removeNAS keeps the mount busy, as a guest would that the cluster does not know.
func (h stockHost) removeNAS() {
	h.must("systemd-run --unit=user -p PrivateMounts=yes env -C " + nasPoint + " sleep infinity")
	h.must(`debvisor vm delete files --yes; debvisor backup-store delete smb --yes; debvisor backup-store delete nfs --yes`)
	h.soon("debvisor pool delete nas-1 --yes")
	h.soon("journalctl -b -u debvisor | grep 'cannot change the mount'", "busy")
	h.must("mountpoint " + nasPoint + "; systemctl stop user")
	h.soon(`test -z "$(find /mnt/debvisor/* /etc/debvisor/shares -mindepth 1; find /etc/systemd/system -name 'mnt-*')"`)
	h.must("ls /export/{smb,backups}/config")
}

func (h stockHost) mountByHand() {
	h.must("nft flush ruleset; sed -i /host_commands/d /etc/debvisor/agent.hcl; systemctl restart debvisor")
	h.soon("debvisor node list | grep live")
	out := h.must("debvisor pool create manual --nfs 10.0.0.2:/export/manual 2>/dev/null; test ! -e /mnt/debvisor/pools/manual")
	_, steps, found := strings.Cut(out, "Run as root on host2:")
	if !found {
		h.t.Fatalf("got no steps:\n%s", out)
	}
	h.must(steps)
	h.soon("debvisor pool mounts manual; ls /export/manual/volumes", "host2 mounted")
}
