//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const dom0Definitions = `
network "inside" {
  driver  = "nat"
  subnets = ["10.80.0.0/24"]
}

firewall "web" {
  rule {
    protocol = "tcp"
    ports    = ["80"]
  }
}

vm "web" {
  hypervisor = "xen"
  cpus       = 1
  memory     = "256MiB"

  disk "root" {
    image = "tiny"
  }

  nic {
    network   = "inside"
    addresses = ["10.80.0.10"]
    firewalls = ["web"]
  }

  cloud_init {}
}
`

// This guest boots its kernel directly, which saves minutes.
const dom0MovingVM = `
vm "web" {
  hypervisor = "xen"
  xen_mode   = "pvh"
  cpus       = 1
  memory     = "192MiB"

  boot {
    kernel = "vmlinux"
    initrd = "initrd"
    args   = "console=hvc0 quiet mitigations=off cryptomgr.notests"
  }

  disk "root" {
    pool = "shared"
    size = "16MiB"
  }
}
`

const dom0Session = `export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/admin.key
export LIBVIRT_DEFAULT_URI=xen:///system
`

// dom0 is an emulated host that has booted Xen.
type dom0 struct{ stockHost }

// TestAGuestRunsOnRealXen installs the package in a dom0, and takes an HVM guest from its HCL file to a restore under QEMU.
func TestAGuestRunsOnRealXen(t *testing.T) {
	h := startDom0s(t, 1)[0]
	h.createCluster()
	h.checkSetup()

	h.must("debvisor image create tiny --file /srv/guest/tiny.qcow2")
	h.apply(dom0Definitions)
	h.awaitBoot(1)
	hasText(t, h.must("debvisor vm log web"), "GUEST-READY web type=HVM")
	h.checkFirewall()
	h.until("debvisor vm guest info web -o json | grep cloud-amd64")

	h.restartAgentAndReboot()
	h.checkFirewall()

	h.inGuest("echo written-on-xen >/disk/note")
	h.must("debvisor vm stop web --no-force")
	h.must("debvisor backup-store create vault --url /srv/shared/backups --recovery-key-out /srv/shared/vault.key")
	h.must("debvisor backup create web --name first")
	h.restoreUnderQEMU()
	h.checkNothingElseStartsVMs()
	h.compareStartWithVirsh()
}

func TestContractsOfTheXenAdapter(t *testing.T) {
	// A PVH guest has no ACPI sleep states. The cases about them would skip, which counts as a failure on a lab host.
	const sleepCases = "^TestHypervisorContractInDom0$/^(SleepIsShownAndEnded|NewHardwareCannotSleep)$"
	retestAdapter(t, "-test.run=ContractInDom0$", "-test.skip="+sleepCases)
}

func TestFeaturesOfTheXenAdapter(t *testing.T) {
	retestAdapter(t, "-test.run=InDom0$", "-test.skip=(Contract|Migration)InDom0$")
}

func TestMigrationOfTheXenAdapter(t *testing.T) {
	retestAdapter(t, "-test.run=MigrationInDom0$")
}

// retestAdapter runs tests of plugins/libvirt in a dom0 of their own.
func retestAdapter(t *testing.T, flags ...string) {
	t.Parallel()
	h := startDom0s(t, 1)[0]
	h.RetestInDom0(t, filepath.Join(harness.Root(t), "plugins/libvirt"), time.Hour, flags...)
}

// TestAGuestMigratesOnRealXen moves a running guest between two dom0s that share a directory.
func TestAGuestMigratesOnRealXen(t *testing.T) {
	hosts := startDom0s(t, 2)
	h, target := hosts[0], hosts[1]
	h.createCluster()
	h.must("mkdir /srv/shared/pool; touch /srv/shared/pool/.debvisor-shared; debvisor pool create shared --path /srv/shared/pool --shared")
	h.must("for name in vmlinux initrd; do debvisor image create $name --file /srv/guest/$name --format raw; done")
	h.apply(dom0MovingVM)
	h.must("debvisor vm console web --replay --no-input --until GUEST-READY")
	h.inGuest("echo kept >/tmp/memory && dd if=/tmp/memory of=/dev/xvda conv=fsync")

	h.must(`debvisor node token -o json | sed -n 's/.*"token": *"\([^"]*\)".*/\1/p' >/srv/shared/token`)
	target.must("date --set=@" + h.must("date +%s")) // each clock falls behind while its emulator is busy
	target.must("debvisor join $(cat /srv/shared/token)@10.0.0.2 --advertise 10.0.0.3:7443; systemctl start debvisor")
	h.until("debvisor vm migrate web --to host3 --plan")
	h.must("debvisor vm migrate web --to host3")
	h.until("! xl domid default.web")
	target.must("xl domid default.web")
	h.inGuest("grep kept /tmp/memory && dd if=/dev/xvda count=1 iflag=direct | grep kept")
}

// dom0Packaging serializes the builds of the package, which share a staging directory.
var dom0Packaging sync.Mutex

// startDom0s boots the hosts and installs the package on them.
func startDom0s(t *testing.T, n int) (hosts []dom0) {
	for _, host := range lab.StartXenHosts(t, n) {
		h := dom0{stockHost{host, t}}
		t.Cleanup(h.showLogs)
		hosts = append(hosts, h)
	}
	deb := func() string {
		dom0Packaging.Lock()
		defer dom0Packaging.Unlock()
		return buildPackage(t, oldVersion)
	}()
	// Decompressing the package would take a minute under emulation.
	unpacked := filepath.Join(t.TempDir(), "package")
	hostCommand(t, "dpkg-deb", "--raw-extract", deb, unpacked)
	hostCommand(t, "dpkg-deb", "-Znone", "--build", unpacked, filepath.Join(hosts[0].SharedDir(), "debvisor.deb"))
	for _, h := range hosts {
		h.until("systemctl start xen")
		h.write("session", strings.NewReader(dom0Session))
		h.must("xl sched-credit2 --domain 0 --weight 2048") // a booting guest must not starve dom0
		h.must(`dpkg --path-exclude='/usr/share/man/*' --install /srv/shared/debvisor.deb; echo 'timing = "slow"' >/etc/debvisor/agent.hcl`)
		h.must("systemctl restart libvirtd") // without the package, it has started before Xen's daemons
	}
	return hosts
}

func (h dom0) createCluster() {
	h.must("debvisor init --advertise 10.0.0.2:7443 --key-file admin.key; systemctl start debvisor")
	h.until("debvisor node list | grep 'libvirt xen'")
}

func (h dom0) checkSetup() {
	if report := h.must("debvisor doctor -o json"); strings.Contains(report, `"kvm"`) || !strings.Contains(report, "dom0_mem=") {
		h.t.Errorf("doctor does not check a Xen host:\n%s", report)
	}
	// The machine has 6 GiB, and dom0 less than 3.
	h.must(`debvisor node show host2 -o json | grep -E '"memory_bytes": *6[0-9]{9}\b'`)
}

func (h dom0) apply(definitions string) {
	h.write("web.hcl", strings.NewReader(definitions))
	h.must("debvisor apply -f web.hcl --yes")
}

// awaitBoot waits until the guest has booted and received its address n times. Polling with the CLI would slow the guest down.
func (h dom0) awaitBoot(n int) {
	for _, line := range []string{"GUEST-ADDRESS 10.80.0.10", "GUEST-READY"} {
		h.must(fmt.Sprintf(`until [ "$(grep -c '%s' /var/lib/debvisor/domains/*/console.log)" = %d ]; do sleep 2; done`, line, n))
	}
}

func (h dom0) inGuest(command string) { kvmHost(h).inGuest("web", command) }

func (h dom0) checkFirewall() {
	const connect = "socat -u /dev/null tcp:10.80.0.10:%d,connect-timeout=5"
	h.inGuest("httpd -p 80 && httpd -p 81")
	h.must(fmt.Sprintf(connect, 80))
	h.must("! " + fmt.Sprintf(connect, 81))
}

func (h dom0) restartAgentAndReboot() {
	const domainID = "xl domid default.web"
	before := h.must(domainID)
	h.must("systemctl restart debvisor")
	h.until("debvisor vm stats web")
	h.inGuest("pidof httpd")
	if now := h.must(domainID); now != before {
		h.t.Errorf("the agent restarted the guest: its domain ID was %s and is %s", before, now)
	}
	h.inGuest("( (sleep 2; reboot) & )")
	h.until("id=$(" + domainID + ") && test $id != " + before)
	h.awaitBoot(2)
}

// restoreUnderQEMU attaches the store to another cluster, which runs on this machine.
func (h dom0) restoreUnderQEMU() {
	l := lab.StartLibvirt(h.t, 1)
	c := harness.Start(h.t, harness.Options{Nodes: 1, Hypervisor: "libvirt", Dir: filepath.Join(l.Dir(), "cluster"),
		Args: []string{"--libvirt-socket", l.Sockets()[0]}})
	c.Must("backup-store", "attach", "vault", "--url", filepath.Join(h.SharedDir(), "backups"),
		"--recovery-key", filepath.Join(h.SharedDir(), "vault.key"))
	c.Must("backup-store", "assign", "vault", "--all", "--yes")
	c.Must("backup", "restore", "first", "--no-network", "--start")
	c.Must("vm", "console", "web", "--replay", "--no-input", "--until", "type=QEMU note=written-on-xen")
	c.Must("vm", "stop", "web", "--force")
}

// checkNothingElseStartsVMs plays a boot after a shutdown at which the guest still ran.
func (h dom0) checkNothingElseStartsVMs() {
	h.must("systemctl stop debvisor libvirt-guests; echo ON_BOOT=start >/etc/default/libvirt-guests")
	h.must("id=$(virsh domuuid default.web); echo default $id >/var/lib/libvirt/libvirt-guests; systemctl start libvirt-guests")
	h.must("! xl domid default.web")
	h.must("systemctl start xendomains; ! systemctl is-active xendomains")
	h.must("systemctl start libvirtd debvisor")
}

// compareStartWithVirsh alternates between the VM and an unmanaged copy of its domain. It reports times on the host's clock,
// which counts instructions and so does not depend on this machine's load.
func (h dom0) compareStartWithVirsh() {
	const rounds = 3
	timed := func(command string) time.Duration {
		took, err := time.ParseDuration(strings.TrimSpace(h.must("TIMEFORMAT=%Rs; time " + command + " >/dev/null 2>&1")))
		if err != nil {
			h.t.Fatal(err)
		}
		return took
	}
	h.until("debvisor vm stop web")
	h.must(`virsh dumpxml default.web | sed '/<uuid>/d; /<metadata>/,/<\/metadata>/d; s/default.web/plain/' >plain.xml`)
	h.must("virsh define plain.xml")
	h.t.Logf("%sthe CLI takes %v to launch, and virsh %v", lab.Note, timed("debvisor version"), timed("virsh --version"))
	for range rounds {
		ours := timed("debvisor vm start web")
		h.must("debvisor vm stop web --force")
		plain := timed("virsh start plain")
		h.must("virsh destroy plain")
		h.t.Logf("%svm start took %v and virsh start %v: ratio %.2f", lab.Note, ours, plain, ours.Seconds()/plain.Seconds())
	}
}

func (h dom0) showLogs() {
	if !h.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, err := h.Run(ctx, "xl list; journalctl -n 60; tail /var/log/libvirt/libxl/libxl-driver.log /var/log/xen/*.log "+
		"/var/lib/debvisor/domains/*/console.log", nil)
	h.t.Logf("%s (%v):\n%s", h.Name, err, out)
}
