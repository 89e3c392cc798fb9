//go:build lab

package cluster_test

import (
	"bytes"
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// Each guest writes its marker to its disk, and keeps it in lower case in its memory.
	secretMarker  = "PATIENTRECORDXYZ"
	controlMarker = "CONTROLRECORDXYZ"

	// The default key derivation takes minutes under emulation.
	cheapKeys = `cryptsetup() {
[ $1 != luksFormat ] || set -- "$@" --pbkdf pbkdf2 --pbkdf-force-iterations 1000; command cryptsetup "$@"; }
`
	// These devices are opened by hand.
	buildLayouts = cheapKeys + `cd /dev/disk/by-id; echo -n lab >/root/lab.key
luks() { cryptsetup luksFormat -q $1 /root/lab.key; cryptsetup open -d /root/lab.key $1 $2; }
thin() { vgcreate -qq $@; lvcreate -qq --type thin-pool -l 95%FREE --poolmetadataspare n --monitor n -n thin $1; }
mdadm --create /dev/md0 --run --assume-clean --bitmap=none --level=1 --raid-devices=2 $PWD/virtio-raid[12]
luks /dev/md0 mirror; mkfs.ext4 -q /dev/mapper/mirror; mount --mkdir /dev/mapper/mirror /srv/mirror
mkfs.ext4 -q virtio-plain; mount --mkdir virtio-plain /srv/plain
luks virtio-thin thin; thin thin /dev/mapper/thin
luks virtio-mixed1 mixed; thin mixed /dev/mapper/mixed $PWD/virtio-mixed2
echo "thin $PWD/virtio-thin /root/lab.key luks,noauto" >>/etc/crypttab
echo "$PWD/virtio-plain /srv/plain ext4 defaults" >>/etc/fstab
for pool in mirror plain; do debvisor pool create $pool --path /srv/$pool/pool --node host2; done
for pool in thin mixed; do debvisor pool create $pool --driver lvm-thin --volume-group $pool --thin-pool thin --node host2; done`
	initEncrypted = `debvisor init --name host2 --advertise 10.0.0.2:7443 --key-file /root/key >init.out
echo 'export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_KEY_FILE=/root/key DEBVISOR_CACERT=/var/lib/debvisor/ca.pem' >session
echo 'export DEBVISOR_TIMEOUT=5m' >>session
systemctl enable --now debvisor; grep -oP 'debvisor join \K\S+' init.out >token`
)

// markerGuest is a disk whose boot sector writes a marker of 16 capitals. The image holds it only inverted.
func markerGuest(marker string) []byte {
	code := slices.Concat(
		[]byte{0x31, 0xc0, 0x8e, 0xd8, 0x8e, 0xc0, 0xfc},             // ds = es = 0; cld
		[]byte{0xbf, 0x00, 0x80, 0xb3, 32},                           // di = 0x8000; 32 times:
		[]byte{0xbe, 0x40, 0x7c, 0xb9, 16, 0},                        //   si = the marker; 16 times:
		[]byte{0xac, 0xf6, 0xd0, 0xaa, 0xe2, 0xfa},                   //     lodsb; not al; stosb
		[]byte{0xfe, 0xcb, 0x75, 0xf0},                               //   dec bl; jnz
		[]byte{0xb8, 1, 3, 0xbb, 0x00, 0x80, 0xb9, 2, 0, 0xb6, 0},    // write 0x8000 to the second sector
		[]byte{0xcd, 0x13},                                           // int 0x13
		[]byte{0xb9, 0x00, 0x02, 0x80, 0x37, 0x20, 0x43, 0xe2, 0xfa}, // change those 512 bytes to lower case
		[]byte{0xf4, 0xeb, 0xfd},                                     // hlt forever
	)
	disk := make([]byte, 4<<20)
	copy(disk, code)
	for i := range len(marker) {
		disk[0x40+i] = ^marker[i]
	}
	copy(disk[510:], []byte{0x55, 0xaa})
	return disk
}

// encryptedSite has two hosts. The storage of the first is bound to its TPM, so that it can report a pool that Tang leaves locked.
type encryptedSite struct{ first, second stockHost }

// TestEncryptedHostsKeepGuestDataOffTheirDisks runs the commands of docs/guide/encryption.md.
func TestEncryptedHostsKeepGuestDataOffTheirDisks(t *testing.T) {
	first, second := lab.StartCryptHosts(t)
	s := encryptedSite{withBinary(t, first), withBinary(t, second)}
	t.Cleanup(func() {
		if t.Failed() {
			out, err := first.Run(context.WithoutCancel(t.Context()), "journalctl -n 60 -u debvisor -u 'clevis*' -u 'systemd-crypt*'", nil)
			t.Log(out, err)
		}
	})
	s.encryptHosts()
	s.formCluster()
	s.detect()
	s.writeMarkers()
	s.searchDisks()
	s.rebootWithTang()
	s.rebootWithoutTang()
}

func (s encryptedSite) block(section string, n int) string {
	return codeBlock(s.first.t, "encryption.md", section, "sh", n)
}

func (s encryptedSite) encrypt(name string, tang bool) string {
	const section = "Encrypt a disk"
	thumbprint := strings.TrimSpace(readFile(s.first.t, filepath.Join(s.first.WorkDir(), "thumbprint")))
	bind := s.block(section, 3)
	if tang {
		bind = s.block(section, 2)
	}
	settings := fmt.Sprintf("NAME=%s DISK=/dev/disk/by-id/virtio-%[1]s TANG=http://10.0.0.254 THUMBPRINT=%s\n", name, thumbprint)
	return cheapKeys + settings + s.block(section, 1) + bind + s.block(section, 4)
}

func (s encryptedSite) encryptHosts() {
	const own = "Encrypt the node's own storage"
	h := s.first
	var both errgroup.Group
	for host, script := range map[stockHost]string{
		s.first:  s.encrypt("system", false) + s.block(own, 0) + "SWAP=/dev/disk/by-id/virtio-swap\n" + s.block(own, 1),
		s.second: s.encrypt("system", true) + s.block(own, 0),
	} {
		host.put(filepath.Join(harness.Root(h.t), "docs/deployment/debvisor.service"), "/etc/systemd/system/debvisor.service")
		both.Go(func() error {
			if out, err := host.run(script, nil); err != nil {
				return fmt.Errorf("%s: %w: %s", host.Name, err, out)
			}
			return nil
		})
	}
	if err := both.Wait(); err != nil {
		h.t.Fatal(err)
	}
}

func (s encryptedSite) formCluster() {
	h := s.first
	h.must(initEncrypted)
	h.until("debvisor node list | grep live")
	s.second.write("token", strings.NewReader(h.must("cat token")))
	s.second.must("debvisor join $(cat token) --name host3 --advertise 10.0.0.3:7443; systemctl enable --now debvisor")
	h.must(s.encrypt("vms", true) + s.block("Create an encrypted pool", 0) + "cp /run/vms.passphrase .")
}

// await is soon with the patience of until.
func (s encryptedSite) await(script string, texts ...string) {
	s.first.t.Helper()
	harness.Until(s.first.t, stockPatience, script, func() (bool, string) {
		out, _ := s.first.run("sleep 4; "+script, nil) // the texts decide
		words := strings.Join(strings.Fields(out), " ")
		return !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(words, text) }), out
	})
	s.first.t.Logf("%s: %q", script, texts)
}

const poolStates = `debvisor node show host2 -o json | jq -r '.pools[] | "\(.pool)=\(.encryption),\(.locked),\(.reason != null)"'`

func (s encryptedSite) detect() {
	s.first.must(buildLayouts)
	s.await(poolStates, "local=encrypted", "vms=encrypted", "mirror=encrypted", "thin=encrypted", "mixed=plain", "plain=plain")
	s.await("debvisor node show host2", "data directory: encrypted, libvirt state: encrypted, swap: encrypted")
	s.await("debvisor node show host3", "data directory: encrypted, libvirt state: encrypted, swap: none")
	s.await("debvisor node update --all --plan", "if host2 reboots", "passphrase of mirror, mixed, thin on that host")
}

func (s encryptedSite) writeMarkers() {
	h := s.first
	for name, guest := range map[string][2]string{"secret": {secretMarker, "mirror"}, "control": {controlMarker, "plain"}} {
		h.write(name+".raw", bytes.NewReader(markerGuest(guest[0])))
		h.must(fmt.Sprintf("debvisor image create %s --format raw --file %[1]s.raw\n"+
			"debvisor vm create %[1]s --image %[1]s --memory 64MiB --pool %s --node host2", name, guest[1]))
		h.until(fmt.Sprintf("grep -rq %s /srv/%s/pool/volumes", guest[0], guest[1]))
	}
	hasText(h.t, h.must("debvisor volume move secret-root --pool plain --plan"), "encryption at rest ends for disk root in pool plain")
	h.must(`debvisor volume move secret-root --pool vms
for pool in thin mixed; do debvisor volume create $pool --size 4MiB --node host2 --pool $pool; done
debvisor backup-store create store --url /srv/plain/store --node host2 --recovery-key-out /run/recovery.key
for vm in secret control; do debvisor vm snapshot create $vm one --memory; debvisor backup create $vm --store store; done
debvisor vm set secret --node= --standby-rpo 1h`)
	s.second.until("sleep 4; grep -rq " + secretMarker + " /var/lib/debvisor/pools/local/volumes")
	h.must("grep -rq " + strings.ToLower(secretMarker) + " /srv/vms /var/lib/debvisor /var/lib/libvirt")
	s.await("debvisor vm encryption secret", "standby local host3 encrypted", "encryption at rest: encrypted")
	s.await("debvisor vm encryption control", "disk root plain host2 plain", "encryption at rest: plain")
	s.await("debvisor compliance report --standard hipaa -o json", "1 of 2 VMs have all of their data encrypted")
}

// searchDisks reads the hosts' disks from outside, as a thief would.
func (s encryptedSite) searchDisks() {
	h := s.first
	h.must("sync")
	s.second.must("sync")
	holders := func(marker string) string {
		grep := exec.CommandContext(h.t.Context(), "sh", "-c", `grep -laiF "$0" *.disk || test $? = 1`, marker)
		grep.Dir = h.WorkDir()
		grep.Env = append(grep.Environ(), "LC_ALL=C")
		out, err := grep.CombinedOutput()
		if err != nil {
			h.t.Fatalf("search the disks: %v: %s", err, out)
		}
		return strings.TrimSpace(string(out))
	}
	if found := holders(secretMarker); found != "" {
		h.t.Errorf("the encrypted VM's data is readable on %s", found)
	}
	if found := holders(controlMarker); found != "host2-plain.disk" {
		h.t.Errorf("the plain VM's data is readable on %q, want only its pool", found)
	}
}

// reboot skips the shutdown, which would wait for guests that ignore it.
func (s encryptedSite) reboot(hosts ...stockHost) {
	var ids []string
	for _, h := range hosts {
		ids = append(ids, strings.TrimSpace(h.must("sync; cat /proc/sys/kernel/random/boot_id")))
		h.must("systemd-run -q --no-block sh -c 'sleep 1; sync; echo b >/proc/sysrq-trigger'")
	}
	for i, h := range hosts {
		h.until("grep -v " + ids[i] + " /proc/sys/kernel/random/boot_id")
	}
}

func (s encryptedSite) rebootWithTang() {
	s.first.must("debvisor vm stop control --force; debvisor vm set secret --no-standby")
	s.reboot(s.first, s.second)
	s.second.until("systemctl is-active debvisor && findmnt /var/lib/debvisor")
	s.first.until("sleep 4; virsh list --name | grep .")
	// The disks that were opened by hand stay closed. The volume group mixed has only its plain one.
	s.await(poolStates, "vms=encrypted,null,false", "thin=encrypted,true,true", "mixed=plain,null,true", "mirror=encrypted,true,true")
	s.keepsVolumes()
}

func (s encryptedSite) keepsVolumes() {
	s.first.t.Helper()
	if volumes := s.first.must("debvisor volume list"); strings.Contains(volumes, "lost") {
		s.first.t.Errorf("a locked pool has lost volumes:\n%s", volumes)
	}
}

func (s encryptedSite) rebootWithoutTang() {
	h := s.first
	if err := h.SetTang("off"); err != nil {
		h.t.Fatal(err)
	}
	s.reboot(h)
	s.await("debvisor health", "pool vms on host2 is unavailable", "storage is locked", "vm default/secret should be running",
		"Unlock pool vms on host2")
	health := h.must("debvisor health -o json || true")
	for _, advice := range []string{"vm recover", "debvisor-accept", "volume_lost", "vgcreate"} {
		if strings.Contains(health, advice) {
			h.t.Errorf("the health of locked pools says %q:\n%s", advice, health)
		}
	}
	h.must(`test -z "$(find /srv/vms /srv/mirror -mindepth 1)"`)
	s.keepsVolumes()
	h.write("unlock", strings.NewReader(s.block("Unlock a pool", 0)))
	h.must(`{ until grep -qsi passphrase prompt; do sleep 1; done; cat vms.passphrase; echo
until mountpoint -q /srv/vms; do sleep 1; done; } | socat - 'EXEC:sh unlock,pty,setsid,ctty,stderr' >prompt`)
	s.await("debvisor vm list; debvisor pool show vms", "secret running", "encrypted")
}
