//go:build lab

package cluster_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// theirDomain is a guest as others define it with virsh: UUID, disk, disk for
// data, and the file that keeps what it prints.
const theirDomain = `<domain type="qemu"><name>Web_1</name><uuid>%s</uuid><memory unit="MiB">128</memory><vcpu>1</vcpu>
<os><type arch="x86_64" machine="q35">hvm</type></os><features><acpi/><apic/></features><devices>
<disk type="file" device="disk"><driver name="qemu" type="qcow2"/><source file="%s"/><target dev="vda" bus="virtio"/></disk>
<disk type="file" device="disk"><driver name="qemu" type="raw"/><source file="%s"/><target dev="vdb" bus="virtio"/></disk>
<serial type="pty"><log file="%s" append="on"/></serial></devices></domain>`

// theirs is what somebody has on the machine of node2.
type theirs struct{ disk, data, log string }

// makeTheirs defines and starts the guest beside debvisor.
func (g *guests) makeTheirs() theirs {
	g.t.Helper()
	dir := filepath.Join(g.lab.Dir(), "images")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		g.t.Fatal(err)
	}
	content, err := os.ReadFile(lab.TinyGuestFor(g.t).Disk)
	if err != nil {
		g.t.Fatal(err)
	}
	d := theirs{disk: filepath.Join(dir, "Web_1.qcow2"), data: filepath.Join(dir, "data.raw"), log: filepath.Join(dir, "serial.log")}
	if err := errors.Join(os.WriteFile(d.disk, content, 0o600), os.WriteFile(d.data, make([]byte, 8*api.MiB), 0o600)); err != nil {
		g.t.Fatal(err)
	}
	id := uuid.NewString()
	daemon := g.daemon(1)
	domain, err := daemon.DomainDefineXML(fmt.Sprintf(theirDomain, id, d.disk, d.data, d.log))
	if err != nil {
		g.t.Fatal(err)
	}
	if err := daemon.DomainCreate(domain); err != nil {
		g.t.Fatal(err)
	}
	g.vm = &api.Instance{Meta: api.Meta{Name: id}}
	return d
}

// counted is how far the guest has counted on its serial port.
func (d theirs) counted() int {
	raw, err := os.ReadFile(d.log)
	if err != nil {
		return 0
	}
	last := 0
	for line := range strings.Lines(string(raw)) {
		text, ok := strings.CutPrefix(line, "tick ")
		if !ok {
			continue
		}
		if n, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
			last = n
		}
	}
	return last
}

// goesOn waits until the guest has counted further, and returns to where.
func (d theirs) goesOn(t *testing.T, from int) int {
	t.Helper()
	harness.Until(t, 4*time.Minute, "the guest counts on", func() (bool, string) { return d.counted() > from, fmt.Sprint(d.counted()) })
	return d.counted()
}

// TestARealDomainIsAdoptedThroughTheCLI: the guest of somebody counts on while it
// becomes a VM and its node's agent dies, has its disks where they were, and keeps
// what it wrote when it is started anew.
func TestARealDomainIsAdoptedThroughTheCLI(t *testing.T) {
	t.Parallel()
	g := startGuests(t)
	d := g.makeTheirs()
	count, pid := d.goesOn(t, 0), g.qemu()

	contains(t, g.Must("node", "domains", "node2"), "Web_1", d.disk, d.data)
	if r := g.Run("vm", "adopt", "node2/Web_1"); r.Status == 0 || !strings.Contains(r.Stderr, "--name") {
		t.Fatalf("a name that no VM has: %v", r)
	}
	contains(t, g.Must("vm", "adopt", "node2/Web_1", "--name", "web", "--plan"), "web-vda", "web-vdb")
	contains(t, g.Must("node", "domains", "node2"), "Web_1") // neither has touched it
	contains(t, g.Must("vm", "adopt", "node2/Web_1", "--name", "web"), "domain Web_1 was adopted as vm web, running on node2")
	g.vm = waitRunning(t, g.conn, "web", 4*time.Minute)
	if !g.vm.AsAdopted || g.vm.Owner != "node2" || g.qemu() != pid {
		t.Fatalf("process %d became %d: %+v", pid, g.qemu(), g.vm)
	}
	if r := g.Must("node", "domains", "node2"); strings.Contains(r.Stdout, "Web_1") {
		t.Errorf("it still belongs to others: %v", r)
	}
	count = d.goesOn(t, count)
	n := g.Nodes[g.owner()]
	n.Kill()
	count = d.goesOn(t, count)
	n.Start()
	n.Ready(4 * time.Minute)
	harness.Until(t, 4*time.Minute, "the guest is reported again", func() (bool, string) {
		i := instanceOf(t, g.conn, "web")
		return i != nil && i.State == api.InstanceRunning && i.AsAdopted && len(i.Drift) == 0, fmt.Sprintf("%+v", i)
	})
	count = d.goesOn(t, count)
	g.types("echo mine-$((40+2)) | dd of=/dev/vdb bs=512 count=1 conv=sync,fsync && echo written-$((40+2))", "written-42")
	if raw, err := os.ReadFile(d.data); err != nil || !strings.HasPrefix(string(raw), "mine-42\n") {
		t.Errorf("the guest wrote to another file: %v", err)
	}
	if r := g.Run("vm", "migrate", "web", "--to", "node1", "--copy-storage"); r.Status == 0 || !strings.Contains(r.Stderr, "debvisor vm restart web") {
		t.Errorf("a migration before the restart: %v", r)
	}
	d.goesOn(t, count)
	if now := g.qemu(); now != pid {
		t.Errorf("process %d became %d", pid, now)
	}

	g.Must("vm", "restart", "web", "--force")
	harness.Until(t, 4*time.Minute, "the guest is started anew", func() (bool, string) {
		i := instanceOf(t, g.conn, "web")
		return i != nil && i.State == api.InstanceRunning && !i.AsAdopted && len(i.Pending) == 0, fmt.Sprintf("%+v", i)
	})
	g.booted(t)
	g.types("dd if=/dev/vdb bs=512 count=1 2>/dev/null | tr m M", "Mine-42")
	g.Must("vm", "delete", "web", "--yes")
	contains(t, g.Must("volume", "list"), "web-vda", "web-vdb")
	for _, file := range []string{d.disk, d.data} {
		if _, err := os.Stat(file); err != nil {
			t.Errorf("a disk of somebody went away with the VM: %v", err)
		}
	}
}
