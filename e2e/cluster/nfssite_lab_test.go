//go:build lab

package cluster_test

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	nfsRing  = 16 // blocks of the guest
	nfsTicks = 6  // three writes a second leave most of the emulated CPU to the agent

	nfsServerLease = 90 * time.Second // the default of Linux
)

// nfsSite is two hosts, a witness, and an NFS server. The test keeps its link "control" to a host that it has cut off.
// The pool "nas" is declared with --nfs, and the pool "manual" as a shared directory.
type nfsSite struct {
	*emulatedSite
	server *emulatedMachine
	conn   *client.Client
}

func startNFSSite(t *testing.T, programs string) *nfsSite {
	s := &nfsSite{emulatedSite: newEmulatedSite(t, "slow", "cluster", "storage", "control")}
	s.conn = s.Client(time.Minute)
	s.assembleGuest(nfsRing, nfsTicks)
	disk := []string{"-drive", "file=" + programs + ",format=raw,if=virtio,snapshot=on"}
	s.server = s.boot("nas", 4, lab.Host{Debian13: true, Modules: []string{"crc32c_generic", "ext4", "nfsd"}, QEMUArgs: disk},
		"nfs-programs.sh", "nfs-server.sh")
	s.bootHosts(lab.Host{
		Debian13: true, Modules: []string{"crc32c_generic", "ext4", "nfsv3", "nfsv4", "i6300esb"}, Programs: []string{"date"},
		QEMUArgs: append([]string{"-device", "i6300esb"}, disk...),
	}, "nfs-programs.sh", "nfs-host.sh")
	s.server.await("true")
	settings := s.server.run("uname -r; cat /proc/fs/nfsd/nfsv4leasetime /proc/fs/nfsd/nfsv4gracetime")
	if !strings.HasSuffix(settings, "\n90\n90\n") {
		t.Fatalf("the server's kernel, lease and grace time are %q", settings)
	}
	t.Logf("NOTE: the NFS server and the hosts run Linux %s", strings.Fields(settings)[0])
	s.joinHosts()
	s.do("pool create nas --nfs 10.9.1.4:/srv/nas --path /srv/nas")
	s.do("pool create manual --path /srv/manual --shared")
	s.do("image create numbers --addr 10.9.0.1:7443 --format raw --file " + s.Dir + "/numbers")
	return s
}

// scenario runs a subtest on a site that has no VMs, and whose machines all work.
func (s *nfsSite) scenario(name string, run func()) {
	parent := s.t
	defer func() { s.t = parent }()
	parent.Run(name, func(t *testing.T) {
		s.t = t
		defer func() {
			if t.Failed() {
				t.Log(harness.Run(t, s.Env, "health"), "\n", s.hosts[0].logs(), s.hosts[1].logs(), s.server.logs())
			}
		}()
		s.repair()
		run()
	})
}

func (s *nfsSite) repair() {
	for _, h := range s.hosts {
		h.connect(s.links...)
		if h.isOff() {
			if h.stopped != "" && !h.expectsReset {
				s.t.Errorf("%s has stopped: %s", h.name, h.stopped)
			}
			h.powerOn()
			h.await("true")
			h.start("supervisor", "agent")
		}
	}
	for _, h := range s.hosts {
		s.poll(h.name+" is ready", func() (bool, string) {
			n := s.node(h)
			member := n.Lease == api.NodeLive && n.Voter // a scenario may stop the other host at once
			return member && n.Hypervisor.Healthy && n.Failover != api.FailoverTimes{}, fmt.Sprintf("%+v", n)
		})
	}
	vms, err := client.Resource[api.VM](s.conn, api.KindVM).All(s.t.Context(), client.ListOptions{})
	if err != nil {
		s.t.Fatal(err)
	}
	for _, vm := range vms.Items {
		s.do("vm delete " + vm.Name + " --purge --yes")
	}
}

// poll is for conditions that the witness answers, which costs the hosts nothing.
func (s *nfsSite) poll(what string, holds func() (bool, string)) {
	s.t.Helper()
	harness.Until(s.t, emulatedTimeout, what, func() (bool, string) {
		harness.Pause(100 * time.Millisecond)
		return holds()
	})
}

// node outlasts an election.
func (s *nfsSite) node(h *emulatedMachine) (node *api.Node) {
	s.t.Helper()
	harness.Until(s.t, emulatedTimeout, "read "+h.name, func() (bool, string) {
		var err error
		node, _, err = client.Resource[api.Node](s.conn, api.KindNode).Get(s.t.Context(), "", h.name, client.ReadOptions{})
		return err == nil, fmt.Sprint(err)
	})
	return node
}

func (s *nfsSite) instance(vm string) (i *api.Instance) {
	s.t.Helper()
	harness.Until(s.t, emulatedTimeout, "vm "+vm+" has an instance", func() (bool, string) {
		i = instanceOf(s.t, s.conn, vm)
		return i != nil, "it has none"
	})
	return i
}

// awaitCondition waits until a condition of an object has a state.
func (s *nfsSite) awaitCondition(kind, name, code, state string) (found api.Condition) {
	s.t.Helper()
	s.poll(fmt.Sprintf("%s of %s %s is %s", code, kind, name, state), func() (bool, string) {
		all, err := s.conn.Conditions(s.t.Context(), client.ConditionQuery{Kind: kind, Name: name, All: true})
		at := slices.IndexFunc(all, func(c api.Condition) bool { return c.Code == code && c.State == state })
		if at >= 0 {
			found = all[at]
		}
		return at >= 0, fmt.Sprintf("%+v (%v)", all, err)
	})
	return found
}

// createGuest starts a VM on a host, without pinning it there, and waits until it has filled its ring.
func (s *nfsSite) createGuest(vm string, h *emulatedMachine, flags string) {
	s.t.Helper()
	s.do(fmt.Sprintf("vm create %s --image numbers --memory 64MiB --disk 8MiB --network none --shutdown-timeout 1s --node %s "+
		"--timeout 10m %s",
		vm, h.name, flags))
	s.do("vm set " + vm + " --node=")
	s.awaitNumber(vm, nfsRing)
}

// console reads a guest's output on its host, which may be cut off from the cluster.
func (s *nfsSite) console(h *emulatedMachine, vm string) string {
	s.t.Helper()
	return s.consoleByID(h, s.instance(vm).Name)
}

func (s *nfsSite) consoleByID(h *emulatedMachine, id string) string {
	s.t.Helper()
	return h.run(fmt.Sprintf("find /var/lib/debvisor -path '*/%s/console.log' | xargs cat", id))
}

// lastNumber is the last block whose flush the guest has seen on that host.
func (s *nfsSite) lastNumber(h *emulatedMachine, vm string) int64 {
	s.t.Helper()
	numbers := s.numbersIn(s.console(h, vm))
	return numbers[len(numbers)-1]
}

// wantBlocks waits until a guest that has booted again has checked its whole ring, which must include the acknowledged block.
// earlier is how many numbers it had printed on its current host before that boot.
func (s *nfsSite) wantBlocks(vm string, earlier int, acknowledged int64) {
	s.t.Helper()
	var numbers []int64
	harness.Until(s.t, emulatedTimeout, vm+" checks its blocks", func() (bool, string) {
		numbers = s.numbers(vm)
		return len(numbers) >= earlier+nfsRing, fmt.Sprint(numbers)
	})
	if first := numbers[earlier]; first <= acknowledged {
		s.t.Fatalf("%s continues at block %d, but had flushed block %d", vm, first, acknowledged)
	}
}

// wantOneRun fails if the VM has stopped, moved or restarted.
func (s *nfsSite) wantOneRun(vm string, before *api.Instance) {
	s.t.Helper()
	after := s.instance(vm)
	if after.State != api.InstanceRunning || after.Owner != before.Owner || !after.StartedAt.Equal(before.StartedAt) {
		s.t.Fatalf("%s has not kept running: it was %+v, and is %+v", vm, before, after)
	}
}

// serverClient is a shell word for the server's directory with the state of a host. It is empty if the server has none.
func serverClient(h *emulatedMachine) string {
	return fmt.Sprintf(`"$(grep -l '^address: "10.9.1.%d:' /proc/fs/nfsd/clients/*/info | xargs -r dirname)"`, h.number)
}

// hasDelegation reports whether the server has granted a host a write delegation for a volume.
func (s *nfsSite) hasDelegation(h *emulatedMachine) bool {
	_, found := s.server.try(`grep 'type: deleg, access: w.*"volumes/' ` + serverClient(h) + "/states")
	return found
}

var lastRenewal = regexp.MustCompile(`seconds from last renew: (\d+)`)

// leaseEnd is when the server's lease of a silent host ends, to within a second.
func (s *nfsSite) leaseEnd(h *emulatedMachine) time.Time {
	s.t.Helper()
	info := s.server.run("cat " + serverClient(h) + "/info")
	now := time.Now()
	found := lastRenewal.FindStringSubmatch(info)
	if found == nil {
		s.t.Fatalf("the server shows no renewal: %s", info)
	}
	silent, err := strconv.Atoi(found[1])
	if err != nil {
		s.t.Fatal(err)
	}
	return now.Add(nfsServerLease - time.Duration(silent)*time.Second)
}

// launches are the times at which libvirt has started a VM's QEMU on a host, by this machine's clock.
func (s *nfsSite) launches(h *emulatedMachine, vm string) (times []time.Time) {
	s.t.Helper()
	offset := s.clockOffset(h)
	log := h.run(fmt.Sprintf("grep -l %s /var/log/libvirt/qemu/*.log | xargs cat", s.instance(vm).Name))
	for line := range strings.Lines(log) {
		stamp, _, found := strings.Cut(line, ": starting up ") // foreign text: libvirt
		if !found {
			continue
		}
		at, err := time.Parse("2006-01-02 15:04:05.000-0700", stamp)
		if err != nil {
			s.t.Fatal(err)
		}
		times = append(times, at.Add(-offset))
	}
	if len(times) == 0 {
		s.t.Fatalf("libvirt has not logged a start of %s: %s", vm, log)
	}
	return times
}

// clockOffset is how far a host's clock is ahead. Each reading arrives late, so the largest is the best.
func (s *nfsSite) clockOffset(h *emulatedMachine) time.Duration {
	var offsets []time.Duration
	for range 5 {
		nanoseconds, err := strconv.ParseInt(strings.TrimSpace(h.run("/usr/bin/date +%s%N")), 10, 64)
		if err != nil {
			s.t.Fatal(err)
		}
		offsets = append(offsets, time.Until(time.Unix(0, nanoseconds)))
	}
	return slices.Max(offsets)
}
