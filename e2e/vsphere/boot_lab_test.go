//go:build lab

package vsphere_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevsphere"
	"github.com/debvisor/debvisor/e2e/lab"
)

func TestAMovedGuestBoots(t *testing.T) {
	lab.Require(t)
	raw := t.TempDir() + "/web.raw"
	if r := harness.RunProgram(t, nil, "qemu-img", "convert", "-O", "raw", lab.TinyGuestFor(t).Disk, raw); r.Status != 0 {
		t.Fatal(r)
	}
	l := lab.StartLibvirt(t, 1)
	s := newSite(t, false, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	web := s.add(fakevsphere.VM{Name: "web", Running: true, Disks: []string{raw}})
	awaitBoot := func(vm string) {
		s.until(vm+" has booted", func() bool { return strings.Contains(s.Run("vm", "log", vm).Stdout, "GUEST-READY") })
	}
	s.expect("import web --rehearse", 0, "rehearsed")
	awaitBoot("web-rehearsal")
	s.Must("vm", "delete", "web-rehearsal", "--purge", "--yes")
	s.expect("import web --shutdown", 0, "imported")
	s.compare(web, "web")
	s.Must("vm", "start", "web")
	awaitBoot("web")
}
