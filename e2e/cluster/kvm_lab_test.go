//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// The lease and the watchdog are long enough for an emulated host. The expiry leaves time to watch the frozen guest.
const kvmLeaseConfig = `accel = "kvm"
watchdog {}
failover {
  lease    = "40s"
  watchdog = "60s"
  expiry   = "10m"
}`

// kvmHost is a cluster of one stock host, whose emulated CPU has AMD-V.
type kvmHost struct{ stockHost }

// TestAGuestRunsOnRealKVM installs the package as the README says, and takes a KVM guest through a backup, a restore and a lost lease.
func TestAGuestRunsOnRealKVM(t *testing.T) {
	lab.Require(t)
	deb := buildPackage(t, oldVersion)
	guest := lab.TinyGuestFor(t)
	h := kvmHost{stockHost{lab.StartKVMHost(t, packageRelations(t, deb)), t}}
	t.Cleanup(h.showLogs)

	h.prepare(deb, guest)
	h.followReadme()
	h.backUpAndRestore()
	h.refuseWithoutKVM()
	h.freezeAndResume()
}

// prepare serves the tiny guest as the catalog's debian-13.
func (h kvmHost) prepare(deb string, guest lab.Guest) {
	const mirror = "/srv/mirror/cloud.debian.org/images/cloud/trixie/latest"
	h.until("test -c /dev/kvm")
	// Compiling a guest's AppArmor profile takes minutes here. TestTheInstallGuideWorksOnDebian covers AppArmor.
	h.must(`echo 'security_driver = "none"' >>/etc/libvirt/qemu.conf; systemctl try-restart libvirtd`)
	h.must("systemctl set-property --runtime system.slice CPUWeight=1000")   // a booting guest must not starve libvirt
	h.must("systemctl set-property --runtime debvisor.slice CPUWeight=1000") // nor the agent
	h.must("ssh-keygen -q -t ed25519 -N '' -f ~/.ssh/id_ed25519; mkdir -p /etc/debvisor " + mirror)
	h.put(deb, filepath.Base(deb))
	h.put(guest.Disk, mirror+"/debian-13-generic-amd64.qcow2")
	h.must("cd " + mirror + "; sha512sum *.qcow2 >SHA512SUMS; systemd-run busybox httpd -f -p 127.0.0.1:8080 -h /srv/mirror")
	h.write("/etc/debvisor/agent.hcl", strings.NewReader(`image_mirror = "http://127.0.0.1:8080"
outbound_allow = ["127.0.0.1/32"]
outbound_http = true
timing = "slow"
`))
}

// followReadme runs the README's commands for hosts. It creates the VM without waiting for the node.
func (h kvmHost) followReadme() {
	_, block, _ := strings.Cut(readFile(h.t, filepath.Join(harness.Root(h.t), "README.md")), "```sh\nmake deb")
	_, block, _ = strings.Cut(block, "\n")
	block, _, _ = strings.Cut(block, "```")
	var printed string
	for line := range strings.Lines(block) {
		switch {
		case strings.HasPrefix(line, "export "):
			export := regexp.MustCompile(`export DEBVISOR_ADDR=.*`).FindString(printed)
			if export == "" {
				h.t.Fatal("init prints no export line")
			}
			h.write("session", strings.NewReader(export))
		default:
			printed = h.must(line)
		}
	}
	h.awaitBoot("web")
	if domains := strings.TrimSpace(h.must("virsh list --all --name")); domains != "default.web" {
		h.t.Errorf("the host has the domains %q; a test VM was left behind", domains)
	}
}

func (h kvmHost) awaitBoot(vm string) {
	hasText(h.t, h.must("virsh dumpxml default."+vm), "<domain type='kvm'")
	h.must("ls -l /proc/$(" + qemuPID + ")/fd | grep kvm-vcpu")
	h.until("debvisor vm console " + vm + " --replay --no-input --until GUEST-READY")
}

// inGuest runs a command on the guest's console, and waits until it has succeeded.
func (h kvmHost) inGuest(vm, command string) {
	h.must(fmt.Sprintf(`debvisor vm console %s --until result-42 < <(echo '%s && echo result-$((6 * 7))'; exec sleep 600 2>&-)`, vm, command))
}

// backUpAndRestore takes a full and an incremental backup of the running guest, and restores the second to a shared pool.
func (h kvmHost) backUpAndRestore() {
	h.must("debvisor backup-store create vault --url /srv/backups --recovery-key-out vault.key")
	for i, name := range []string{"first", "second"} {
		h.inGuest("web", fmt.Sprintf("echo %s | dd of=/dev/vda bs=1M seek=%d00 conv=fsync", name, i+1))
		h.must("debvisor backup create web --name " + name)
	}
	h.must("debvisor vm stop web --force")
	h.must("mkdir /srv/shared; touch /srv/shared/.debvisor-shared; debvisor pool create shared --path /srv/shared --shared")
	h.must("debvisor backup restore second --name copy --pool shared")
	h.must("qemu-img compare /var/lib/debvisor/pools/local/volumes/*.qcow2 /srv/shared/volumes/*.qcow2")
}

// refuseWithoutKVM restarts the agent without the KVM module, and then loads that again.
func (h kvmHost) refuseWithoutKVM() {
	h.must("systemctl stop debvisor; rmmod kvm_amd; systemctl start debvisor")
	h.until("debvisor node show host2 -o json | grep 'KVM no longer works'")
	h.must("debvisor vm start web --no-wait")
	h.until("debvisor why vm/web -o json | grep 'KVM no longer works'")
	hasText(h.t, h.must("! debvisor doctor -o json"), "VMs cannot start")
	h.must("! " + qemuPID)
	h.must("debvisor vm stop web --force; modprobe kvm_amd")
	h.until("debvisor node list | grep 'libvirt kvm'")
}

// freezeAndResume boots the restored VM under a lease, and suspends the agent that renews it.
func (h kvmHost) freezeAndResume() {
	const (
		signalAgent = "systemctl kill --kill-whom=main debvisor --signal="
		ticks       = "grep -c tick /var/lib/debvisor/domains/$(virsh domuuid default.copy)/console.log"
	)
	h.must("echo '" + kvmLeaseConfig + "' >>/etc/debvisor/agent.hcl")
	h.must("systemctl enable --now debvisor-supervisor; systemctl restart debvisor")
	h.until("grep -x active /sys/class/watchdog/watchdog0/state")
	h.until("debvisor vm set copy --ha lease")
	h.must("debvisor vm start copy")
	h.awaitBoot("copy")
	process := h.must(qemuPID)

	h.must(signalAgent + "STOP")
	h.until("virsh domstate default.copy | grep paused")
	frozen := h.must(ticks)
	if later := h.must("sleep 10; " + ticks); later != frozen {
		h.t.Errorf("the frozen guest counted from %s to %s", frozen, later)
	}
	h.must(signalAgent + "CONT")
	h.until("test $(" + ticks + ") -gt " + frozen)
	h.inGuest("copy", "dd if=/dev/vda bs=4k skip=51200 count=1 | grep -q second")
	if now := h.must(qemuPID); now != process {
		h.t.Errorf("the guest was restarted: its process was %s and is %s", process, now)
	}
}

func (h kvmHost) showLogs() {
	if !h.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	out, err := h.Run(ctx, "journalctl -n 60 -u debvisor -u debvisor-supervisor -u libvirtd; tail /var/log/libvirt/qemu/*.log", nil)
	h.t.Logf("%s (%v):\n%s", h.Name, err, out)
}
