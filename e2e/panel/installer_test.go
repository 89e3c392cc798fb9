//go:build lab

package panel_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	installedPassword = "canary tramway olive quartz"
	commandPatience   = 15 * time.Minute
	// Without address randomization, QEMU translates each shared library once, not for each process.
	emulationOptions = `kernel_options = ["norandmaps", "mitigations=off", "systemd.default_timeout_start_sec=900"]`
)

type serverRoom struct {
	t     *testing.T
	rack  *lab.Rack
	dir   string
	image string

	first  *lab.Server // BIOS, one disk, and two more for a pool
	second *lab.Server // UEFI with Secure Boot, on a mirror
}

func TestTheImageInstallsTwoServers(t *testing.T) {
	needs(t)
	r := &serverRoom{t: t, rack: lab.StartRack(t), dir: t.TempDir()}
	r.first = r.rack.Server(1, false)
	r.second = r.rack.Server(2, true)
	r.image = filepath.Join(r.dir, "debvisor.iso")
	r.local("packaging/build.sh", r.dir, "1.0.0", "amd64")
	r.local("packaging/iso/build.sh", filepath.Join(r.dir, "debvisor_1.0.0_amd64.deb"), r.image)
	r.local("mkfs.ext4", "-q", r.rack.Disk("A1"))

	answers := r.answers(r.first, `disks = ["A1"]`, `cluster = "new"`, `password = "`+installedPassword+`"`)
	r.refuseOverNetwork(answers)
	answers += "wipe = [\"A1\"]\n"
	firstDisks := []string{"A1", "P1", "P2"}
	cdrom := []string{"-cdrom", r.onMedium(answers), "-boot", "d"}
	r.install(r.first, firstDisks, cdrom)
	r.checkFingerprint()

	r.browse("token")
	token := r.local("cat", filepath.Join(r.dir, "token"))
	usb := r.onSecondVolume(r.answers(r.second, `disks = ["B1", "B2"]`, `wipe = ["B1", "B2"]`, `cluster = "`+token+`"`))
	r.install(r.second, []string{"B1", "B2"}, usb)
	r.run(r.second, "dmesg | grep 'Secure boot enabled'; mdadm --wait /dev/md/debvisor-* || true; [ $(grep -c '\\[UU]' /proc/mdstat) = 3 ]")
	r.checkIdentities()

	r.browse("protect", "PANEL_IMAGE="+filepath.Join(harness.Root(t), "bin/guest/tiny.qcow2"))
	r.run(r.first, "lsblk --inverse --output SERIAL /dev/mapper/*_tdata | grep -c '^P[12]$' | grep -x 2")
	r.run(r.second, "[ $(du -sm /srv/backups | cut -f1) -gt 2 ]")
	r.run(r.first, "debvisor vm stop ledger --force") // a guest in an emulated host takes a whole core

	r.second.CutPower()
	r.bootAgain(r.second, []string{"B1", "B2"}, usb)
	r.loseDisks()
	r.first.CutPower()
	r.bootAgain(r.first, firstDisks, cdrom)
}

// local runs a program at the top of the repository.
func (r *serverRoom) local(program string, args ...string) string {
	r.t.Helper()
	cmd := exec.CommandContext(r.t.Context(), program, args...)
	cmd.Dir = harness.Root(r.t)
	out, err := cmd.CombinedOutput()
	if err != nil {
		r.t.Fatalf("%s %v: %v\n%s", program, args, err, out)
	}
	return strings.TrimSpace(string(out))
}

// run repeats a script until it succeeds.
func (r *serverRoom) run(s *lab.Server, script string) (out string) {
	r.t.Helper()
	const session = "set -eo pipefail; sleep 1; export DEBVISOR_ADDR=10.0.0.1:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem " +
		"DEBVISOR_KEY_FILE=/root/admin.key\n"
	harness.Until(r.t, commandPatience, s.Name+": "+script, func() (bool, string) {
		ctx, cancel := context.WithTimeout(r.t.Context(), commandPatience)
		defer cancel()
		var err error
		out, err = s.Run(ctx, session+script, nil)
		return err == nil, out
	})
	return strings.TrimSpace(out)
}

func (r *serverRoom) answers(s *lab.Server, lines ...string) string {
	return fmt.Sprintf("name = %q\n%s\naddress = \"%s/24\"\nssh_keys = [%q]\nhost_commands = true\n%s\n",
		s.Name, strings.Join(lines, "\n"), s.Address, r.rack.PublicKey, emulationOptions)
}

func (r *serverRoom) write(name, text string) {
	r.t.Helper()
	if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
		r.t.Fatal(err)
	}
}

// guide returns a code block of the guide.
func (r *serverRoom) guide(containing string) string {
	r.t.Helper()
	for _, block := range regexp.MustCompile("(?s)```[^\n]*\n(.*?)```").FindAllStringSubmatch(r.local("cat", "docs/guide/installer.md"), -1) {
		if strings.Contains(block[1], containing) {
			return block[1]
		}
	}
	r.t.Fatalf("the guide has no block with %q", containing)
	return ""
}

// pack runs the guide's commands, and returns the name of one of their results.
func (r *serverRoom) pack(answers, result string) string {
	dir := r.t.TempDir()
	r.write(filepath.Join(dir, "install.hcl"), answers)
	r.local("sh", "-ec", `cd "$1"; ln -s "$2" debvisor.iso; `+r.guide("-volid DEBVISOR"), "sh", dir, r.image)
	return filepath.Join(dir, result)
}

func (r *serverRoom) onMedium(answers string) string { return r.pack(answers, "node1.iso") }

// onSecondVolume returns QEMU's options for the image on a USB drive, and the answers on a CD-ROM.
func (r *serverRoom) onSecondVolume(answers string) []string {
	return []string{"-device", "qemu-xhci", "-drive", "if=none,id=usb,format=raw,readonly=on,file=" + r.image,
		"-device", "usb-storage,drive=usb,bootindex=0", "-cdrom", r.pack(answers, "answers.iso")}
}

// untouched fails if a disk is written at all, even with the bytes that it has.
func (r *serverRoom) untouched(disks []string, during func()) {
	r.t.Helper()
	args := []string{"--format=%n %y"}
	for _, serial := range disks {
		args = append(args, r.rack.Disk(serial))
	}
	before := r.local("stat", args...)
	during()
	if after := r.local("stat", args...); after != before {
		r.t.Errorf("a disk was written:\n%s\n%s", before, after)
	}
}

func (r *serverRoom) refuse(s *lab.Server, problem string) {
	r.t.Helper()
	s.Await(problem)
	s.Await("Nothing was written.")
	s.Await("poweroff or shell")
	s.Type("poweroff\n")
	s.AwaitOff()
}

// refuseOverNetwork boots as the guide's iPXE script does. The answers name a disk with a file system, but do not wipe it.
func (r *serverRoom) refuseOverNetwork(answers string) {
	r.local("xorriso", "-osirrox", "on", "-indev", r.image, "-extract", "/live", filepath.Join(r.rack.Web, "live"))
	r.write(filepath.Join(r.rack.Web, "node1.hcl"), answers)
	options := regexp.MustCompile("boot=live.*").FindString(r.guide("boot=live"))
	r.untouched([]string{"A1"}, func() {
		r.first.PowerOn([]string{"A1"}, "-kernel", filepath.Join(r.rack.Web, "live/vmlinuz"), "-initrd", filepath.Join(r.rack.Web, "live/initrd"),
			"-append", options+" console=ttyS0")
		r.refuse(r.first, "install.hcl:2: disks: A1 contains ext4")
	})
}

func (r *serverRoom) bootMedium(s *lab.Server, disks, medium []string) {
	s.PowerOn(disks, medium...)
	s.Await("on the serial console")
	s.Type("s")
}

func (r *serverRoom) install(s *lab.Server, disks, medium []string) {
	r.bootMedium(s, disks, medium)
	s.Await("Plan for " + s.Name)
	s.Await("debvisor is installed.")
	s.AwaitOff()
	s.PowerOn(disks)
	s.Await("Open the debvisor panel at https://" + s.Address + ":7443/")
	r.run(r.first, "debvisor node list | grep '^"+s.Name+" *live .*libvirt'")
	r.run(s, "systemctl is-system-running; [ ! -e /etc/debvisor/first-boot.json ]; [ -z \"$(dpkg --audit)\" ]")
	r.run(s, "! grep -rIlE 'debvisor1-[a-z2-7]{50}|"+installedPassword+"' /etc /root /var/log /var/cache")
}

func (r *serverRoom) checkFingerprint() {
	shown := strings.Join(strings.Fields(r.first.Await("host1 login:")), ":")
	_, sum, _ := strings.Cut(r.run(r.first, "openssl x509 -in /var/lib/debvisor/ca.pem -noout -fingerprint -sha256"), "=")
	if sum == "" || !strings.Contains(shown, sum) {
		r.t.Errorf("the console shows %s, want %s", shown, sum)
	}
}

func (r *serverRoom) checkIdentities() {
	const script = "cat /etc/machine-id /etc/iscsi/initiatorname.iscsi /etc/ssh/ssh_host_*.pub /sys/class/net/br0/address; " +
		"vgs --noheadings -o vg_uuid debvisor"
	other := r.run(r.second, script)
	for line := range strings.Lines(r.run(r.first, script)) {
		if strings.Contains(other, strings.TrimSpace(line)) {
			r.t.Errorf("both hosts have %s", line)
		}
	}
}

func (r *serverRoom) browse(step string, env ...string) {
	r.t.Helper()
	browser, node, web := needs(r.t)
	env = append(env, "PANEL_STEP="+step, "PANEL_URL=https://10.0.0.1:7443", "PANEL_PASSWORD="+installedPassword, "PANEL_WEB="+web,
		"PANEL_SHOTS="+shots(r.t, "installer-"+step), "PANEL_FILES="+r.dir, "PANEL_BROWSER="+browser,
		fmt.Sprint("PANEL_PATIENCE=", commandPatience.Milliseconds()))
	words := append(r.first.Beside(), node, filepath.Join(harness.Root(r.t), "e2e/panel/installer.mjs"))
	log := filepath.Join(r.t.TempDir(), "browse.log")
	status := harness.StartProcess(r.t, log, env, words[0], words[1:]...).Exit(r.t, 2*commandPatience)
	r.t.Log(r.local("cat", log))
	if status != 0 {
		r.t.Fatalf("the browser's step %s failed", step)
	}
}

// bootAgain follows a power cut, so the arrays are dirty and the journals need a replay.
func (r *serverRoom) bootAgain(s *lab.Server, disks, medium []string) {
	r.untouched(disks, func() {
		r.bootMedium(s, disks, medium)
		r.refuse(s, "debvisor is already installed.")
	})
}

// loseDisks boots the mirrored host with each of its disks alone, and then with a replacement alone.
func (r *serverRoom) loseDisks() {
	s := r.second
	r.local("cp", "--sparse=always", r.rack.Disk("B1"), r.rack.Disk("B1-copy"))
	beside := s.Beside()
	r.local(beside[0], beside[1], "ip", "link", "set", s.Name, "nomaster") // the cluster must not see a state that is then discarded
	s.PowerOn([]string{"B1-copy"})
	s.Await("host2 login:")
	s.CutPower()
	r.local(beside[0], beside[1], "ip", "link", "set", s.Name, "master", "switch")

	s.PowerOn([]string{"B3", "B2"})
	r.run(r.first, "debvisor health node/host2 -o json >health || true; grep storage_degraded health")
	r.run(s, "GOOD=/dev/disk/by-id/virtio-B2 NEW=/dev/disk/by-id/virtio-B3\n"+r.guide("sfdisk")+r.guide("efibootmgr"))
	r.run(s, "mdadm --wait /dev/md/debvisor-* || true; [ $(grep -c '\\[UU]' /proc/mdstat) = 3 ]; systemctl --no-block poweroff")
	s.AwaitOff()

	s.PowerOn([]string{"B3"})
	r.run(s, "systemctl is-active debvisor")
	r.run(r.first, "debvisor vm show copy || debvisor backup restore --vm ledger --name copy") // from the store on the remaining disk
	r.run(r.first, "debvisor volume list | grep '^copy.* ready'")
}
