//go:build lab

package cluster_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

const (
	// publishScript builds the directory NAME as a package, and adds it to the host's only repository.
	publishScript = `set -e
printf 'Package: %s\nVersion: %s\nArchitecture: all\nMaintainer: Lab <lab@example.com>\nDescription: test\n' $1 $2 >$1/DEBIAN/control
[ $1 = debvisor ] || echo "Depends: debvisor (>= ${2%.*})" >>$1/DEBIAN/control
chmod -R 755 $1
deb=/srv/repo/$1_$2.deb
dpkg-deb -Znone --build $1 $deb
cat $1/DEBIAN/control >>/srv/repo/Packages
cd /srv/repo
printf 'Filename: %s\nSize: %s\nSHA256: %.64s\n\n' ${deb##*/} $(stat -c %s $deb) "$(sha256sum $deb)" >>Packages
printf 'Label: Lab-Security\nDate: %s\nSHA256:\n %.64s %s Packages\n' "$(date -Ru)" "$(sha256sum Packages)" $(stat -c %s Packages) >Release`

	installFirstVersions = `echo 'deb [trusted=yes] copy:/srv/repo ./' >/etc/apt/sources.list; rm -f /etc/apt/sources.list.d/*
echo /etc/demo.conf >demo/DEBIAN/conffiles; echo 1 >demo/etc/demo.conf
sh publish debvisor 1; sh publish demo 1; dpkg -i /srv/repo/*.deb; echo edited >/etc/demo.conf`

	// The new demo has a kernel and another configuration file. Its installation lasts until the agent has restarted.
	publishSecondVersions = `echo 2 >demo/etc/demo.conf; touch demo/boot/vmlinuz-demo
cat >demo/DEBIAN/postinst <<END
#!/bin/sh
while test -e /proc/$(systemctl show -P MainPID debvisor) || ! systemctl -q is-active debvisor; do sleep 10; done
echo installed >>/usr/demo-runs
END
sh publish debvisor 2; sh publish demo 2; apt-get update`

	// holdLock holds the lock of dpkg until apt has waited for it.
	holdLock = `import fcntl, os, time
lock = open("/var/lib/dpkg/lock-frontend", "w")
fcntl.lockf(lock, fcntl.LOCK_EX)
while os.system("pgrep --older 20 -f '^apt-get dist-upgrade'"): time.sleep(5)`
)

// The only node, and thus the leader, upgrades its own package under the shipped unit, and reboots.
func TestAHostUpdatesItselfOnDebian(t *testing.T) {
	h := withBinary(t, lab.StartNetworkHost(t))
	defer func() {
		if t.Failed() {
			out, _ := h.run("set +e; tail -n 30 /var/lib/debvisor/update-*.log; journalctl -n 40 -u debvisor; debvisor node updates", nil)
			t.Log(out)
		}
	}()
	h.must("mkdir -p /srv/repo demo/{DEBIAN,etc,boot} debvisor/{DEBIAN,usr/lib/systemd/system,usr/libexec/debvisor}")
	for file, dir := range map[string]string{"packaging/postinst": "DEBIAN", "packaging/guests-may-fail-over": "usr/libexec/debvisor",
		"docs/deployment/debvisor.service": "usr/lib/systemd/system"} {
		h.put(filepath.Join(harness.Root(t), file), filepath.Join("debvisor", dir, filepath.Base(file)))
	}
	h.write("publish", strings.NewReader(publishScript))
	h.write("lock.py", strings.NewReader(holdLock))
	h.must(installFirstVersions)
	// Without libvirt, "auto" would simulate the host. The missing hypervisor is an earlier problem, which the health check ignores.
	h.must(`echo 'hypervisor = "libvirt"' >/etc/debvisor/agent.hcl; ln -s /bin/false /usr/bin/qemu-img`)
	h.must("debvisor init --advertise 10.0.0.2:7443 --key-file /root/key >/dev/null; systemctl enable --now debvisor")
	h.write("session", strings.NewReader(
		"export DEBVISOR_ADDR=10.0.0.2:7443 DEBVISOR_CACERT=/var/lib/debvisor/ca.pem DEBVISOR_KEY_FILE=/root/key\n"))
	h.until("debvisor node update --all --plan -o json | grep host_commands")
	h.must("echo 'host_commands = true' >>/etc/debvisor/agent.hcl; systemctl restart debvisor")

	h.must(publishSecondVersions)
	hasText(t, h.until(`debvisor node updates -o json | grep -z '"pending": 2'`), `"security": 2`)
	// Without a hypervisor, the host cannot rule out unmanaged VMs, so a reboot needs consent.
	h.refuses("debvisor node update --all", "use --unmovable shutdown")
	boot := strings.TrimSpace(h.must("cat /proc/sys/kernel/random/boot_id"))
	h.must("systemd-run python3 /root/lock.py")
	h.must("debvisor node update --all --unmovable shutdown --no-wait --check 'echo >>/root/checks; test $(wc -l </root/checks) = 2'")
	h.until("sleep 10; grep -v " + boot + " /proc/sys/kernel/random/boot_id")
	status := h.until(`sleep 10; debvisor node updates -o json | grep -z ended_at`)
	hasText(t, status, `"state": "done"`, `"rebooted": true`, `"pending": 0`)
	if strings.Contains(status, "reboot_reason") {
		t.Errorf("the host still needs a reboot: %s", status)
	}
	h.must("grep edited /etc/demo.conf; test $(wc -l </usr/demo-runs) = 1; test $(journalctl -q --list-boots | wc -l) = 2")

	h.must(`printf '#!/bin/sh\ntest -e /root/fixed\n' >demo/DEBIAN/postinst; sh publish demo 2.1`)
	hasText(t, h.must("! debvisor node update --all --reboot never -o json"), "error processing package demo")
	h.must("debvisor node list | grep maintenance; touch fixed; debvisor node update --all --reboot never")
	h.must(`test -z "$(dpkg --audit)"; debvisor node updates | grep needed; ! debvisor node list | grep maintenance`)

	h.must("mv /srv/repo /srv/gone")
	hasText(t, h.must("! debvisor node update --all --unmovable shutdown -o json"), "the download failed")
	h.must("! debvisor node list | grep maintenance")
}
