//go:build lab

package cluster_test

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// ringBlocks is how many numbered blocks the guest of testdata/numbered-blocks.s keeps. It checks each before it overwrites it.
const ringBlocks = 512

const sanWitness = "10.9.0.3:7443"

// sanSite is two hosts and a witness, with the VM db.
type sanSite struct {
	*harness.Cluster
	t     *testing.T
	hosts [2]*sanHost
}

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
		s.awaitNumber(ringBlocks)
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
	dir := t.TempDir()
	sanShell(t, dir, "ip link add san up type bridge; ip link set san address 52:54:00:00:09:03; ip address add 10.9.0.3/24 dev san; "+
		"truncate -s 4G lun; as -o numbers.o "+harness.Root(t)+"/e2e/cluster/testdata/numbered-blocks.s; "+
		"ld -Ttext=0x7c00 -e 0x7c00 --oformat=binary -o numbers numbers.o")
	s := &sanSite{t: t, hosts: [2]*sanHost{newSANHost(t, dir, 1), newSANHost(t, dir, 2)}}
	s.Cluster = harness.Own(t, dir, "DEBVISOR_ADDR="+sanWitness, "DEBVISOR_CACERT="+dir+"/witness/data/ca.pem",
		"DEBVISOR_KEY_FILE="+dir+"/admin.key")
	witness := s.Add("witness", sanWitness) // it comes first, so that a node at full speed leads
	// do would log the join token.
	s.Must("init", "--witness", "--name", "witness", "--advertise", sanWitness, "--data-dir", witness.DataDir(),
		"--key-file", dir+"/admin.key")
	s.ReadKey(dir + "/admin.key")
	witness.Start()
	for _, h := range s.hosts {
		h.await("test -b /dev/sda")
	}
	s.hosts[0].run("lvm vgcreate --setautoactivation n --metadatasize 128m vms /dev/sda")
	for _, h := range s.hosts {
		h.run(fmt.Sprintf("debvisor join %s --name %s --advertise 10.9.0.%d:7443", s.token(), h.name(), h.number))
		h.start("supervisor", "agent")
	}
	for _, h := range s.hosts {
		s.await("node show "+h.name()+" -o json", `"healthy": ?true`)
	}
	return s
}

func (s *sanSite) token() string {
	var answer struct{ Token string }
	if err := json.Unmarshal([]byte(s.await("node token -o json", "token")), &answer); err != nil {
		s.t.Fatal(err)
	}
	return answer.Token + "@" + sanWitness
}

// do runs a command without the harness's time limit.
func (s *sanSite) do(line string) string {
	s.t.Helper()
	output := filepath.Join(s.t.TempDir(), "output")
	env := append(slices.Clone(s.Env), "DEBVISOR_TIMEOUT=5m", "HOME="+s.Dir)
	status := harness.StartProcess(s.t, output, env, harness.Binary(s.t), strings.Fields(line)...).Exit(s.t, 2*sanPatience)
	text := readFile(s.t, output)
	s.t.Logf("%s\n%s", line, text)
	if status != 0 {
		s.t.Fatalf("exit status %d", status)
	}
	return text
}

func (s *sanSite) await(line, pattern string) (out string) {
	s.t.Helper()
	harness.Until(s.t, sanPatience, line+": "+pattern, func() (bool, string) {
		harness.Pause(2 * time.Second)
		result := s.Run(strings.Fields(line)...)
		out = result.Stdout
		return regexp.MustCompile(pattern).MatchString(out), result.String()
	})
	return out
}

// numbers returns what the guest has printed on its current host.
func (s *sanSite) numbers() (all []int64) {
	s.t.Helper()
	log := s.await("vm log db --tail 1000", `[0-9a-f]{8}\s|!`)
	if strings.Contains(log, "!") {
		s.t.Fatalf("the guest has lost a block: %s", log[max(0, len(log)-100):])
	}
	for _, word := range strings.Fields(log) {
		if n, err := strconv.ParseInt(word, 16, 64); err == nil && len(word) == 8 {
			all = append(all, n)
		}
	}
	return all
}

func (s *sanSite) awaitNumber(n int64) {
	s.t.Helper()
	harness.Until(s.t, sanPatience, fmt.Sprint("block ", n), func() (bool, string) {
		harness.Pause(3 * time.Second)
		last := slices.Max(s.numbers())
		return last >= n, fmt.Sprint(last)
	})
}

func (s *sanSite) awaitWrites(blocks int64) {
	s.t.Helper()
	s.awaitNumber(slices.Max(s.numbers()) + blocks)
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
	s.awaitWrites(16)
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
	acknowledged := slices.Max(s.numbers())
	s.hosts[1].cutPower()
	s.await("vm list", `running.*node1|node1.*running`)
	if first := s.numbers()[0]; first <= acknowledged {
		s.t.Fatalf("the guest continues at block %d, but had written %d", first, acknowledged)
	}
	s.awaitWrites(ringBlocks) // now it has checked every block from before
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
	s.awaitWrites(16)
}

// moves copies the full disk onto the disk of the Raft log, and back.
func (s *sanSite) moves() {
	s.do("volume move db-root --pool local")
	s.do("volume move db-root --pool san")
}

// isRescued follows the guide on a host without an agent, after the cluster has lost power.
func (s *sanSite) isRescued() {
	s.hosts[0].await("lvm lvs --readonly --noheadings @debvisor.vm=default/db | grep disk-") // tags follow a rename within a minute
	acknowledged := slices.Max(s.numbers())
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
		has := func(h *sanHost, want ...string) {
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
	})
}
