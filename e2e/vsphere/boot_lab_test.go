//go:build lab

package vsphere_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/vmware/govmomi/vim25/mo"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevsphere"
	"github.com/debvisor/debvisor/e2e/lab"
)

// The guest boots only from pvscsi, and has a static address on ens192. The network drops traffic from any other address.
func TestAnUnpreparedGuestKeepsItsNetwork(t *testing.T) {
	lab.Require(t)
	raw := t.TempDir() + "/web.raw"
	if r := harness.RunProgram(t, nil, "qemu-img", "convert", "-O", "raw", lab.VMwareGuestFor(t).Disk, raw); r.Status != 0 {
		t.Fatal(r)
	}
	l := lab.StartLibvirt(t, 2)
	t.Cleanup(func() { endDHCPServers(filepath.Join(l.Dir(), "cluster")) })
	s := newSite(t, false, harness.Options{Nodes: 2, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0], "--libvirt-socket", l.Sockets()[1]}})
	s.Must("network", "create", "inside", "--driver", "nat", "--subnet", "10.80.0.0/24")
	web := s.add(fakevsphere.VM{Name: "web", Running: true, Disks: []string{raw}})
	web.Edit(func(vm *mo.VirtualMachine) { vm.Guest.Net[0].IpAddress = []string{lab.UdevGuestAddress} })
	answers := func(event string) {
		t.Helper()
		s.until("the guest answers after "+event, func() bool {
			var vm struct{ Instance api.Instance }
			s.check(json.Unmarshal([]byte(s.Must("vm", "show", "web", "-o", "json").Stdout), &vm))
			node := l.Nodes()[max(0, strings.Index("12", strings.TrimPrefix(vm.Instance.Owner, "node")))]
			return harness.RunProgram(t, nil, "nsenter", "--net="+node.NetNS(), "busybox", "ping", "-c1", "-W2", lab.UdevGuestAddress).Status == 0
		})
	}

	if got := s.expect("import web --rehearse --network-timeout 5m", 0, "rehearsed"); got.Items[0].NetworkUse != "used" {
		t.Errorf("the rehearsal reports %+v", got.Items[0])
	}
	s.Must("vm", "delete", "web-rehearsal", "--purge", "--yes")
	s.expect("import web --shutdown --network inside", 0, "imported")
	s.compare(web, "web")
	s.expect("import web --start --network inside", 0, "imported")
	answers("its import")
	s.Must("vm", "restart", "web", "--force")
	answers("a restart")
	s.Must("vm", "migrate", "web", "--copy-storage")
	answers("a migration")
	s.Must("vm", "nic", "attach", "web", "vm-network")
	s.Must("vm", "disk", "attach", "web", "data", "--size", "8MiB")
	answers("a hot-plug")
	s.Must("vm", "snapshot", "create", "web", "plugged", "--memory")
	s.Must("vm", "snapshot", "rollback", "web", "plugged", "--yes")
	answers("a rollback")
	s.Must("backup-store", "create", "vault", "--url", t.TempDir()+"/vault", "--recovery-key-out", t.TempDir()+"/key")
	s.Must("backup", "create", "web", "--store", "vault", "--name", "moved")
	s.Must("vm", "delete", "web", "--purge", "--yes")
	s.Must("backup", "restore", "moved", "--start", "--yes")
	answers("a restore")
}

// endDHCPServers ends the processes whose configuration is below the cluster's directory. They outlive the agents.
func endDHCPServers(dir string) {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, file := range files {
		arguments, _ := os.ReadFile(file) // the process may have ended
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil && strings.Contains(string(arguments), "--conf-file="+dir+"/") {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}
