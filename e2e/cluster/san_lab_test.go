//go:build lab

package cluster_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// ringBlocks is how many numbered blocks the guest on the SAN keeps.
const ringBlocks = 512

// sanSite is two hosts that share a SCSI disk, with the VM db.
type sanSite struct{ *emulatedSite }

func TestTwoHostsShareASAN(t *testing.T) {
	lab.Require(t)
	if err := lab.FetchLVMHost(t.Context()); err != nil {
		t.Fatal(err)
	}
	harness.Isolated(t, func(t *testing.T) {
		s := startSANSite(t)
		s.do("pool create san --driver san --volume-group vms")
		s.do("image create numbers --addr 10.9.0.1:7443 --format raw --file " + filepath.Join(s.Dir, "numbers"))
		s.do("vm create db --image numbers --memory 64MiB --disk 64MiB --pool san --network none --ha lease --node node1")
		s.do("vm set db --node= --shutdown-timeout 1s")
		s.awaitNumber("db", ringBlocks)
		s.moves()
		s.growsWithSnapshots()
		s.backsUpChanges()
		s.migrates()
		s.waitsForAPausedCommand()
		s.failsOver()
		s.replacesTheVM()
		s.isRescued()
	})
}

func startSANSite(t *testing.T) *sanSite {
	s := &sanSite{newEmulatedSite(t, "fast", "cluster")}
	s.assembleGuest(ringBlocks, 1)
	shellIn(t, s.Dir, "truncate -s 4G lun")
	s.bootHosts(lab.Host{
		LVM:     true,
		Modules: []string{"sd_mod", "virtio_scsi", "softdog", "sch_htb", "sch_sfq", "sch_ingress", "cls_fw", "cls_u32", "act_police"},
		QEMUArgs: strings.Fields("-drive file=" + s.Dir + "/lun,format=raw,if=none,id=lun,cache=unsafe,file.locking=off " +
			"-device virtio-scsi-pci -device scsi-hd,drive=lun,wwn=0x5001405000000001"),
	}, "san-host.sh")
	for _, h := range s.hosts {
		h.await("test -b /dev/sda")
	}
	s.hosts[0].run("lvm vgcreate --setautoactivation n --metadatasize 128m vms /dev/sda")
	s.joinHosts()
	return s
}

// growsWithSnapshots lets the guest fill its logical volume during a maintenance, so that it pauses until that has ended.
func (s *sanSite) growsWithSnapshots() {
	s.await("pool set san --maintenance", "updated") // it is refused while the node still tags or extends the moved volume
	s.do("vm snapshot create db first")
	s.await("vm list", "paused")
	s.do("pool set san --maintenance=false")
	s.await("vm list", "running")
	s.do("vm snapshot create db second")
	s.do("vm disk resize db root --size 96MiB")
}

func (s *sanSite) backsUpChanges() {
	s.do("backup-store create vault --node node1 --url /var/lib/debvisor/vault --recovery-key-out " + s.Dir + "/vault.key")
	s.do("backup create db --store vault --name full")
	s.do("backup create db --store vault --name changes")
	var backup api.Backup
	if err := json.Unmarshal([]byte(s.Must("backup", "show", "changes", "-o", "json").Stdout), &backup); err != nil {
		s.t.Fatal(err)
	}
	if len(backup.Disks) != 1 || backup.FullRead != "" {
		s.t.Errorf("the second backup is not incremental: %+v", backup)
	}
}

func (s *sanSite) migrates() {
	s.hosts[1].run("[ ! -e /dev/vms ]")
	s.do("vm migrate db --to node2 --timeout 10m")
	s.hosts[0].await("[ ! -e /dev/vms ]")
	s.awaitWrites("db", 16)
}

// waitsForAPausedCommand stops an lvcreate of node1, and kills its agent. The lock must outlast the lease and a new agent.
func (s *sanSite) waitsForAPausedCommand() {
	h := s.hosts[0]
	h.run("mkfifo /tmp/go; flock /run/lock/lvm/V_vms cat /tmp/go >/dev/null 2>&1 &")
	s.do("volume create paused --pool san --size 8MiB --node node1")
	h.await("grep -l 'lv[c]reate' /proc/[0-9]*/cmdline | cut -d/ -f3 | grep . >/tmp/paused")
	h.run("kill -STOP $(cat /tmp/paused); echo >/tmp/go; kill -KILL $(cat /run/agent.pid)")
	const sequence = "lvm vgs --readonly -o vg_seqno vms"
	before := h.run(sequence)
	s.do("volume create waiting --pool san --size 8MiB --node node2")
	s.await("node show node1 -o json", `"lease": ?"fenced"`)
	s.await("health", "node1 has held the lock")
	h.start("agent")
	s.await("pool show san", "former agent")
	if after := h.run(sequence); after != before {
		s.t.Fatalf("the metadata changed while node1 had the lock: %s, then %s", before, after)
	}
	h.run("kill -CONT $(cat /tmp/paused)")
	for _, name := range []string{"paused", "waiting"} {
		s.await("volume show "+name, `\bready\b`)
		s.do("volume delete " + name + " --purge --yes")
	}
	h.await("[ $(lvm lvs --readonly --noheadings vms | wc -l) = 1 ]")
}

func (s *sanSite) failsOver() {
	acknowledged := slices.Max(s.numbers("db"))
	s.hosts[1].cutPower()
	s.await("vm list", `running.*node1|node1.*running`)
	if first := s.numbers("db")[0]; first <= acknowledged {
		s.t.Fatalf("the guest continues at block %d, but had written %d", first, acknowledged)
	}
	s.awaitWrites("db", ringBlocks) // now it has checked every block from before
}

// replacesTheVM restores a backup. The former disk stays allocated while node2 may have it mapped.
func (s *sanSite) replacesTheVM() {
	h := s.hosts[0]
	s.do("vm snapshot revert db second --yes")
	s.do("backup restore changes --name copy --yes")
	s.do("vm delete db --purge --yes")
	s.await("health", "may still be active on node node2")
	h.run("[ $(lvm lvs --readonly --noheadings vms | wc -l) = 2 ]")
	s.do("node confirm-off node2 --reason unplugged --yes")
	h.await("[ $(lvm lvs --readonly --noheadings vms | wc -l) = 1 ]")
	s.do("vm rename copy db")
	s.do("vm start db")
	s.do("vm snapshot create db memory --memory")
	s.awaitWrites("db", 16)
}

// moves copies the full disk onto the disk of the Raft log, and back.
func (s *sanSite) moves() {
	s.do("volume move db-root --pool local")
	s.do("volume move db-root --pool san")
}

// isRescued follows the guide on a host without an agent, after the cluster has lost power.
func (s *sanSite) isRescued() {
	s.hosts[0].await("lvm lvs --readonly --noheadings @debvisor.vm=default/db | grep disk-") // tags follow a rename within a minute
	acknowledged := slices.Max(s.numbers("db"))
	s.hosts[0].cutPower()
	h := s.hosts[1]
	h.powerOn()
	h.await("test -b /dev/sda")
	out := h.run(`disk=$(lvm lvs --noheadings -o lv_full_name @debvisor.vm=default/db | tr -d ' ')
		lvm lvchange --activate y --ignoreactivationskip $disk
		qemu-img convert -f qcow2 -O raw /dev/$disk /tmp/disk.raw
		for block in $(seq 0 511); do hexdump -s $((block*131072+127*512)) -n 4 -e '"%u\n"' /tmp/disk.raw; done | sort -n`)
	blocks := strings.Fields(out)
	last, err := strconv.ParseInt(blocks[len(blocks)-1], 10, 64)
	if err != nil || last < acknowledged || len(blocks) != ringBlocks {
		s.t.Fatalf("the guest had written block %d, and the rescued disk has: %v", acknowledged, blocks)
	}
	for i, block := range blocks {
		if want := fmt.Sprint(last - ringBlocks + 1 + int64(i)); block != want {
			s.t.Fatalf("the rescued disk has block %s instead of %s", block, want)
		}
	}
}

// TestLimitsFollowAGuestBetweenHostsThatShareASAN uses these hosts for Debian's kernel, which has cgroup v2 and all queueing disciplines.
func TestLimitsFollowAGuestBetweenHostsThatShareASAN(t *testing.T) {
	lab.Require(t)
	if err := lab.FetchLVMHost(t.Context()); err != nil {
		t.Fatal(err)
	}
	harness.Isolated(t, func(t *testing.T) {
		s := startSANSite(t)
		has := func(h *emulatedMachine, want ...string) {
			t.Helper()
			hasText(t, h.run(`cd /sys/fs/cgroup/machine/*qemu*; echo weight $(cat cpu.weight) max $(cat vcpu0/cpu.max) $(cat emulator/cpu.max)
tc=$(find /usr/sbin /sbin -name tc -type f | head -n 1)
echo class $($tc class show dev dv525400000001) policer $($tc filter show dev dv525400000001 ingress | grep -o 'rate [^ ]*') end`), want...)
		}
		s.do("network create lan --driver isolated --anti-spoof off")
		s.do("vm create db --memory 64MiB --network none --node node1 --cpu-weight 50 --cpu-limit 20 --off")
		s.do("vm nic attach db lan --mac 52:54:00:00:00:01 --rate-limit 1000000")
		s.do("vm start db --timeout 10m")
		has(s.hosts[0], "weight 50 max 20000 100000 max", "rate 8Mbit ceil 8Mbit", "policer rate 8Mbit")
		s.do("vm set db --node= --cpu-weight 300 --cpu-limit 10")
		s.do("vm nic set db lan --rate-limit 2000000")
		s.do("vm migrate db --to node2 --timeout 10m")
		has(s.hosts[1], "weight 300 max 10000 100000 max", "rate 16Mbit ceil 16Mbit", "policer rate 16Mbit")
		s.do("vm set db --cpu-weight 0 --cpu-limit 0")
		s.do("vm nic set db lan --rate-limit 0")
		has(s.hosts[1], "weight 100 max max", "class policer end")

		s.do("tenant set default --network-bytes-max 1000KiB")
		s.hosts[1].await("$(find /usr/sbin /sbin -name tc -type f | head -n 1) filter show dev dv525400000001 ingress | grep -q 8192Kbit")
		has(s.hosts[1], "rate 8192Kbit ceil 8192Kbit", "policer rate 8192Kbit")
		s.do("vm migrate db --to node1 --timeout 10m")
		has(s.hosts[0], "rate 8192Kbit ceil 8192Kbit", "policer rate 8192Kbit")
	})
}
