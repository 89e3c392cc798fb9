//go:build lab

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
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

// customer has only the key of its own tenant.
type customer struct {
	*guests
	env []string
}

func newCustomer(g *guests, tenant, flags string) *customer {
	g.Must(strings.Fields("tenant create " + tenant + " --subnet auto " + flags)...)
	key := strings.TrimSpace(g.Must("key", "create", tenant, "--role", "developer", "--tenant-only", tenant).Stdout)
	own := *g
	own.tenant = tenant
	return &customer{guests: &own, env: append(slices.Clone(g.Env), "DEBVISOR_KEY="+key, "DEBVISOR_KEY_FILE=")}
}

func (c *customer) does(line string) string {
	c.t.Helper()
	r := harness.Run(c.t, c.env, strings.Fields(line)...)
	if r.Status != 0 {
		c.t.Fatal(r)
	}
	return strings.TrimSpace(r.Stdout)
}

func (c *customer) isRefused(line, why string) {
	c.t.Helper()
	if r := harness.Run(c.t, c.env, strings.Fields(line)...); r.Status == 0 || !strings.Contains(r.Stderr, why) {
		c.t.Errorf("want a refusal with %q: %v", why, r)
	}
}

// takes is how long a command runs in a guest.
func (c *customer) takes(vm, command string) time.Duration {
	timed := `now() { cut -d' ' -f1 /proc/uptime | tr -d .; }; was=$(now); ` + command + `; echo took-$(($(now)-was))-`
	hundredths, _ := strconv.Atoi(tookLine.FindStringSubmatch(c.asksVM(vm, timed, tookLine.String()))[1])
	return time.Duration(hundredths) * 10 * time.Millisecond
}

func TestARealCustomerCannotHarmItsNeighbor(t *testing.T) {
	t.Parallel()
	g := startConnectedGuests(t, 2)
	dir := t.TempDir()
	g.Must("image", "share", "tiny")
	g.Must("backup-store", "create", "vault", "--url", dir+"/vault", "--recovery-key-out", dir+"/key")
	g.Must("cluster", "set", "--floating-ranges", "192.0.2.10-192.0.2.11")
	hog, neighbor := newCustomer(g, "hog", "--quota disk=400MiB"), newCustomer(g, "shop", "")
	neighbor.does("vm create web --memory 128MiB --image tiny")
	neighbor.does("forward create web --vm web --address auto --port tcp/80")
	hog.does("vm create big --memory 128MiB --image tiny --disk 256MiB")
	hog.does("vm disk attach big data --size 64MiB")
	for c, vm := range map[*customer]string{hog: "big", neighbor: "web"} {
		c.saysVM(t, vm, "GUEST-READY")
		c.asksVM(vm, lab.GuestDHCP, "lease of")
	}

	hog.fillsItsSpace(dir)
	hog.exceedsItsCeiling()
	address := neighbor.does("vm ip web")
	hog.isRefused("forward create stolen --vm big --address 192.0.2.10", "another tenant")
	hog.isRefused("vm nic set big default --address "+address, address)
	hog.isRefused("network create twin --driver nat --subnet "+address[:strings.LastIndex(address, ".")]+".0/24", "another tenant")
	hog.isRefused("vm set big --node node1", "pins the VM")

	neighbor.does("backup create web --name during")
	for _, n := range g.Nodes { // the part of a rolling reboot that VMs can block
		g.Must("node", "drain", n.Name)
		g.Must("node", "uncordon", n.Name)
	}
	neighbor.asksVM("web", "echo alive-$((40+2))", "alive-42")
	hog.isHeldBack()
	hog.isSuspendedAndRebuilt(g)
}

func (c *customer) fillsItsSpace(dir string) {
	file := filepath.Join(dir, "large.raw")
	if err := os.WriteFile(file, []byte(strings.Repeat("x", int(100*api.MiB))), 0o600); err != nil {
		c.t.Fatal(err)
	}
	c.isRefused("image create large --format raw --file "+file, "quota exceeded for disk")
	c.isRefused("volume create more --size 100MiB", "quota exceeded for disk")
	c.isRefused("vm snapshot create big all --memory", "quota exceeded for disk")
	c.asksVM("big", "dd if=/dev/urandom of=/dev/vdb bs=1M count=48 conv=fsync; echo written-$?", "written-0")
	c.does("vm snapshot create big one")
	c.isRefused("vm snapshot create big two", "quota exceeded for disk") // before the next periodic measurement
	if left := c.does("vm snapshot list big"); strings.Contains(left, "two") {
		c.t.Errorf("the refused snapshot is left:\n%s", left)
	}
}

// The ceiling of the network needs Debian's kernel, so TestLimitsFollowAGuestBetweenHostsThatShareASAN has it.
func (c *customer) exceedsItsCeiling() {
	c.Must("tenant", "set", c.tenant, "--write-iops-max", "5")
	c.isRefused("vm disk set big data --write-iops-max 6", "at most 5")
	harness.Until(c.t, time.Minute, "the running guest has the ceiling", func() (bool, string) {
		took := c.takes("big", syncedWrites)
		return took > 1500*time.Millisecond, took.String()
	})
	c.isHeldBack()
}

const syncedWrites = "for n in $(seq 11); do dd if=/dev/urandom of=/dev/vdb bs=512 seek=$n count=1 conv=fsync 2>/dev/null; done"

func (c *customer) isHeldBack() {
	if took := c.takes("big", syncedWrites); took < 1900*time.Millisecond {
		c.t.Errorf("11 writes at 5 a second took %v", took)
	}
}

// boots waits for the boot that start causes. The console's log also has the earlier ones.
func (c *customer) boots(start func()) {
	count := func() int {
		return strings.Count(c.Run("vm", "log", "big", "--tenant", c.tenant, "--grep", "GUEST-READY").Stdout, "GUEST-READY")
	}
	before := count()
	start()
	harness.Until(c.t, 3*time.Minute, "the guest is ready again", func() (bool, string) { return count() > before, fmt.Sprint(before) })
}

// isSuspendedAndRebuilt checks the guest's own view: a mark on each disk.
func (c *customer) isSuspendedAndRebuilt(provider *guests) {
	provider.Must("tenant", "set", c.tenant, "--write-iops-max", "1000")
	const (
		mark = "echo kept | dd of=/dev/%s bs=1M seek=%d conv=fsync; echo marked-$?"
		read = "echo $(dd if=/dev/vda bs=1M skip=200 count=1 | head -c 4)-$(dd if=/dev/vdb bs=1M skip=60 count=1 | head -c 4)-end"
	)
	c.asksVM("big", fmt.Sprintf(mark, "vda", 200), "marked-0")
	c.asksVM("big", fmt.Sprintf(mark, "vdb", 60), "marked-0")
	c.does("vm set big --shutdown-timeout 5s")
	provider.Must("tenant", "suspend", c.tenant, "--reason", "unpaid")
	c.isRefused("vm start big", "unpaid")
	c.boots(func() { provider.Must("tenant", "resume", c.tenant) })
	c.asksVM("big", read, "kept-kept-end")

	former, _, err := client.Resource[api.VM](c.conn, api.KindVM).Get(c.t.Context(), c.tenant, "big", client.ReadOptions{})
	if err != nil {
		c.t.Fatal(err)
	}
	c.boots(func() { c.does("vm rebuild big --image tiny --yes") }) // it has a snapshot
	if seen := c.asksVM("big", read, "-kept-end"); strings.Contains(seen, "kept-kept") {
		c.t.Errorf("the rebuilt guest reads %q", seen)
	}
	c.does("vm stop big --force")
	c.boots(func() {
		c.does(fmt.Sprint("revert vm/big --yes --to ", former.Modified))
		c.does("vm start big")
	})
	c.asksVM("big", read, "kept-kept-end")
}
