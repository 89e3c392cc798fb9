//go:build lab

package cluster_test

import (
	"context"
	"io"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	stockPatience = 10 * time.Minute // for one step on an emulated host

	// Under emulation a guest's profile takes 15 seconds to compile. This makes that faster, and the rules stay the same.
	quickAppArmor = "echo Optimize=no-expr-simplify >>/etc/apparmor/parser.conf"

	oldVersion = "0.0.0~test1"
	newVersion = "0.0.0~test2"
	qemuPID    = "pgrep -f '^/usr/bin/qemu-system.* guest='"
)

// stockHost runs the commands of the guide on one host.
type stockHost struct {
	*lab.StockHost
	t *testing.T
}

// installation is a cluster of two stock hosts.
type installation struct {
	t             *testing.T
	first, second stockHost // a container, and a machine with AppArmor
	login         string    // the guide's SSH command
	bootID        string    // of the guest
}

// TestTheInstallGuideWorksOnDebian runs the commands of docs/guide/install.md on two Debian 13 hosts with the shipped
// package. Then it upgrades and removes the package under the running guest.
func TestTheInstallGuideWorksOnDebian(t *testing.T) {
	lab.Require(t)
	old, next := buildPackage(t, oldVersion), buildPackage(t, newVersion)
	hostCommand(t, "lintian", "--fail-on", "error", old)
	guest := lab.CloudGuestFor(t)
	first, second := lab.StartStockHosts(t, packageRelations(t, old))
	in := &installation{t: t, first: stockHost{first, t}, second: stockHost{second, t}}
	t.Cleanup(in.showLogs)

	in.createCluster(old)
	in.allowHostCommands()
	in.runsHostJobs()
	in.rollsOutHostConfig(t)
	in.first.must("debvisor node cordon host2") // booting under two layers of emulation would take too long
	in.startGuest(guest)
	in.first.must("debvisor node uncordon host2")
	in.upgrade(next)
	in.usePools()
	in.adopt()
	in.runDevCluster()
	in.reportDyingServer()
	in.migrate()
	in.protectFailoverGuest(next)
	in.remove()
}

func (in *installation) createCluster(deb string) {
	for _, h := range []stockHost{in.first, in.second} {
		h.until("true")
		h.put(deb, filepath.Base(deb))
		h.must(`echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/answer`)
		h.must(in.block("On every host", "sh", 0))
	}
	in.second.must(quickAppArmor)
	in.first.must("man debvisor-vm-create | grep -q -e --memory && test -d /var/log/debvisor")
	join := regexp.MustCompile(`debvisor join (\S+)`).FindStringSubmatch(in.first.must(in.block("The first host", "sh", 0)))
	if join == nil {
		in.t.Fatal("init prints no join command")
	}
	in.first.write("session", strings.NewReader(in.block("The first host", "sh", 1)))
	in.second.write("token", strings.NewReader(join[1])) // scripts are logged
	doctor := in.second.must(strings.Replace(in.block("Every other host", "sh", 0), "TOKEN@HOST", "$(cat token)", 1))
	for _, name := range []string{"apparmor", "unit", "lvm modules", "dnsmasq", "forwarding", "service", "agent", "build"} {
		if !regexp.MustCompile(`(?m)^` + name + ` +ok `).MatchString(doctor) {
			in.t.Errorf("doctor does not pass the check %q:\n%s", name, doctor)
		}
	}
}

// startGuest uses the lab's guest in place of the download. That guest has no boot loader, so the VM gets its kernel.
func (in *installation) startGuest(guest lab.Guest) {
	h := in.first
	h.put(guest.Disk, "debian.qcow2")
	for name, file := range map[string]string{"vmlinuz": guest.Kernel, "initrd": guest.Initrd} {
		h.put(file, name)
		h.must("debvisor image create " + name + " --format raw --file " + name)
	}
	boot := "  boot {\n    kernel = \"vmlinuz\"\n    initrd = \"initrd\"\n    args = \"" + lab.KernelArgs + "\"\n  }\n  disk "
	h.write("first.hcl", strings.NewReader(strings.Replace(in.block("A VM from files", "hcl", 0), "  disk ", boot, 1)))
	h.must(in.block("A VM from files", "sh", 1))
	in.login = strings.TrimSuffix(strings.TrimSpace(in.block("A VM from files", "sh", 2)), "hostname")
	h.until(in.block("A VM from files", "sh", 2) + "test $(" + in.login + "hostname) = web")
	in.bootID = h.must(in.login + "cat /proc/sys/kernel/random/boot_id")
}

// sameGuest checks that the guest answers on that host and has not been restarted.
func (in *installation) sameGuest(h stockHost) {
	in.t.Helper()
	hasText(in.t, h.until(in.login+"cat /proc/sys/kernel/random/boot_id"), in.bootID)
}

func (in *installation) upgrade(deb string) {
	h := in.first
	h.must("rm debvisor_*.deb")
	h.put(deb, filepath.Base(deb))
	h.must("apt install ./debvisor_*.deb")
	h.until("debvisor version --server | grep -F 'node host1: debvisor " + newVersion + "'")
	in.sameGuest(h)
}

func (in *installation) usePools() {
	in.second.must(strings.Replace(codeBlock(in.t, "pools.md", "LVM", "sh", 0), "/dev/sdb", "/dev/vdb", 1))
	h := in.first
	h.must("debvisor pool create a-temporary --path /var/tmp/pool --node host1")
	h.must("debvisor pool create a-protected --path /usr/share/pool --node host1")
	h.until("debvisor pool show a-temporary -o json | grep 'systemd deletes files'")
	h.until("debvisor pool show a-protected -o json | grep ProtectSystem")
	hasText(in.t, h.must("debvisor doctor --client -o json"), "systemd deletes files", "ProtectSystem")
	for name, path := range map[string]string{"home": "/home/pool", "usr-local": "/usr/local/pool"} {
		h.must("debvisor pool create " + name + " --node host1 --path " + path)
		h.must("debvisor volume create " + name + " --image debian --size 1GiB --node host1 --pool " + name)
		h.until("ls " + path + "/volumes/*.qcow2")
	}
	h.must("debvisor pool create thin --driver lvm-thin --volume-group vg0 --thin-pool thin --node host2")
	h.must("debvisor volume create thin --size 64MiB --node host2 --pool thin")
	in.second.until("lvs --noheadings -o lv_size -S pool_lv=thin | grep 64.00m")
}

// adopt takes over a libvirt domain whose disk is hard-linked into the data directory.
func (in *installation) adopt() {
	const domain = `<domain type="qemu"><name>old</name><memory unit="MiB">64</memory><os><type machine="q35">hvm</type></os><devices>
<disk type="file"><driver name="qemu" type="qcow2"/><source file="/var/lib/libvirt/images/old.qcow2"/><target dev="vda"/></disk>
</devices></domain>`
	h := in.first
	h.write("old.xml", strings.NewReader(domain))
	h.must("qemu-img create -f qcow2 /var/lib/libvirt/images/old.qcow2 64M && virsh define old.xml")
	h.must("mount --bind /var/lib/libvirt/images /var/lib/libvirt/images")
	hasText(in.t, h.must("! debvisor vm adopt host1/old --plan -o json"), "a different mount")
	h.must("umount /var/lib/libvirt/images")
	h.must("debvisor vm adopt host1/old")
}

func (in *installation) runDevCluster() {
	in.first.must("systemd-run --unit=dev debvisor dev --dir /tmp/dev --nodes 1 --hypervisor sim")
	in.first.until(". /tmp/dev/env; unset DEBVISOR_KEY_FILE; debvisor node show node1")
	in.first.must("systemctl stop dev")
}

// reportDyingServer gives the agent a dnsmasq that exits at once.
func (in *installation) reportDyingServer() {
	h := in.first
	h.must(`mv /usr/sbin/dnsmasq . && printf '#!/bin/sh\necho out of order >&2\nexit 1\n' | install /dev/stdin /usr/sbin/dnsmasq`)
	h.must("kill $(cat /var/lib/debvisor/networks/*.pid)")
	h.until("debvisor network show inside -o json | grep 'host1: .*keeps exiting.*out of order'")
	hasText(in.t, h.must("debvisor doctor -o json || true"), "not running on dv", "out of order")
	h.must("mv dnsmasq /usr/sbin")
	h.until("debvisor network show inside -o json >network && ! grep -q exiting network")
}

func (in *installation) migrate() {
	in.first.must("debvisor vm migrate web --to host2 --copy-storage")
	profile, mode, _ := strings.Cut(in.second.must("cat /proc/$("+qemuPID+")/attr/current"), " ")
	hasText(in.t, mode, "(enforce)")
	for name, result := range map[string]string{profile: "allowed", "libvirt-of-another-guest": "Permission denied"} {
		dir := "/var/lib/debvisor/domains/m-" + name
		write := "aa-exec -p " + profile + " -- dash -c 'echo >" + dir + "/memory && echo allowed' 2>&1 | cat"
		hasText(in.t, in.second.must("mkdir "+dir+"; "+write+"; rm -r "+dir), result)
	}
	in.second.until("timeout 20 bash -c ': </dev/tcp/10.80.0.10/22'") // a login under two layers of emulation takes minutes
	in.first.until("debvisor volume show web-root -o json >volume && ! grep -q deleting volume")
	in.first.must("debvisor vm migrate web --to host1 --copy-storage")
	in.sameGuest(in.first)
}

// protectFailoverGuest runs a guest under the lease, which neither an upgrade nor a removal of the package may stop.
func (in *installation) protectFailoverGuest(deb string) {
	h := in.second
	h.must(`printf 'watchdog {}\nfailover {\n  profile = "slow"\n}\n' >/etc/debvisor/agent.hcl`)
	h.must("mkdir /srv/shared && touch /srv/shared/.debvisor-shared")
	h.must("systemctl enable --now debvisor-supervisor && systemctl restart debvisor")
	h.until("grep -x active /sys/class/watchdog/watchdog0/state")
	in.first.must("debvisor pool create shared --path /srv/shared --shared --node host2")
	// Under emulation libvirt can be busy with the AppArmor profile for so long that the first start fails.
	in.first.must("debvisor vm create guarded --memory 64MiB --disk 16MiB --pool shared --ha lease --node host2 --no-wait")
	in.first.until("debvisor vm list | grep '^guarded *running'")
	processes := "systemctl show -p MainPID debvisor debvisor-supervisor; " + qemuPID
	before := h.must(processes)
	h.put(deb, "next.deb")
	hasText(in.t, h.must("dpkg --install next.deb"), "the old agent still runs")
	hasText(in.t, h.must("! dpkg --remove debvisor"), "debvisor node drain")
	if after := h.must(processes); after != before {
		in.t.Errorf("the agent, the supervisor and the guest were\n%s\nand are now\n%s", before, after)
	}
	in.first.must("debvisor vm stop guarded --force")
}

// remove purges the package from a host with an armed watchdog, and from one with a running guest.
func (in *installation) remove() {
	in.second.until("debvisor supervisor --check-stop")
	in.second.must("dpkg --purge debvisor; grep -x inactive /sys/class/watchdog/watchdog0/state; ls /etc/debvisor/agent.hcl")
	in.first.must("apt purge debvisor; ls /var/lib/debvisor/ca.pem /var/lib/debvisor/pools/local/volumes/*.qcow2")
	for _, h := range []stockHost{in.first, in.second} {
		h.must("! systemctl is-active debvisor debvisor-supervisor")
	}
	in.sameGuest(in.first)
}

func (in *installation) block(section, language string, n int) string {
	in.t.Helper()
	return codeBlock(in.t, "install.md", section, language, n)
}

// codeBlock returns the nth code block of a language in a section of a guide.
func codeBlock(t *testing.T, guide, section, language string, n int) string {
	t.Helper()
	_, text, _ := strings.Cut(readFile(t, filepath.Join(harness.Root(t), "docs/guide", guide)), "\n## "+section+"\n")
	text, _, _ = strings.Cut(text, "\n## ")
	blocks := regexp.MustCompile("(?s)```"+language+"\n(.*?)```").FindAllStringSubmatch(text, -1)
	if n >= len(blocks) {
		t.Fatalf("the section %q of %s has %d blocks of %s", section, guide, len(blocks), language)
	}
	return blocks[n][1]
}

func (in *installation) showLogs() {
	if !in.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, h := range []stockHost{in.first, in.second} {
		out, err := h.Run(ctx, "journalctl -n 60 -u debvisor -u debvisor-supervisor -u libvirtd; journalctl -k -g DENIED", nil)
		in.t.Logf("%s (%v):\n%s", h.Name, err, out)
	}
}

// run runs a script in a shell that has the guide's settings, and stops at its first error.
func (h stockHost) run(script string, input io.Reader) (string, error) {
	ctx, cancel := context.WithTimeout(h.t.Context(), stockPatience)
	defer cancel()
	return h.Run(ctx, "set -e; export DEBIAN_FRONTEND=noninteractive; [ ! -f session ] || . ./session\n"+script, input)
}

func (h stockHost) must(script string) string {
	h.t.Helper()
	start := time.Now()
	out, err := h.run(script, nil)
	if err != nil {
		h.t.Fatalf("%s: %s\n%s\n%v", h.Name, script, out, err)
	}
	h.t.Logf("%s, %v: %.60q", h.Name, time.Since(start).Round(time.Second), script)
	return out
}

func (h stockHost) until(script string) (out string) {
	h.t.Helper()
	harness.Until(h.t, stockPatience, h.Name+": "+script, func() (bool, string) {
		var err error
		out, err = h.run("sleep 1; "+script, nil)
		return err == nil, out
	})
	return out
}

func (h stockHost) write(name string, content io.Reader) {
	h.t.Helper()
	if out, err := h.run("umask 077; cat >"+name, content); err != nil {
		h.t.Fatalf("%s: write %s: %v\n%s", h.Name, name, err, out)
	}
}

func (h stockHost) put(file, name string) {
	h.t.Helper()
	h.write(name, strings.NewReader(readFile(h.t, file)))
}

// buildPackage returns the path of a package with that version. It needs the files that make build leaves.
func buildPackage(t *testing.T, version string) string {
	t.Helper()
	out := t.TempDir()
	hostCommand(t, "packaging/build.sh", out, version, runtime.GOARCH)
	return filepath.Join(out, "debvisor_"+version+"_"+runtime.GOARCH+".deb")
}

// packageRelations lists the packages that apt installs with a package.
func packageRelations(t *testing.T, deb string) string {
	t.Helper()
	field := func(name string) string { return strings.TrimSpace(hostCommand(t, "dpkg-deb", "--field", deb, name)) }
	return field("Depends") + ", " + field("Recommends")
}

// hostCommand runs a program at the top of the repository.
func hostCommand(t *testing.T, program string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir = harness.Root(t)
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return string(out)
}
