package libvirt

import (
	"strings"

	"github.com/debvisor/debvisor/api"
)

// The seed's vendor-data is a boot hook. It runs before cloud-init creates accounts, and unlike a cloud-config it replaces no
// setting of the image or of the user-data.

// firstBootOnly leaves a guest alone once cloud-init has set it up.
const firstBootOnly = `#cloud-boothook
#!/bin/sh
[ -e /var/lib/cloud/instance/sem/config_users_groups ] && exit 0
`

// addClashingUsers creates the accounts whose names the image uses for groups, such as admin on Ubuntu. cloud-init would fail to.
// They do not join those groups, which may grant privileges.
const addClashingUsers = `for name; do
	getent passwd "$name" >/dev/null && continue
	getent group "$name" >/dev/null && useradd --create-home --no-user-group -- "$name"
done
`

// useSearchDomain makes bare VM names resolve under systemd-networkd, which ignores the domain in a DHCP lease by default.
// The file takes effect at the next boot. resolvectl covers this one, and has to wait for D-Bus.
const useSearchDomain = `for lease in /run/systemd/netif/leases/*; do
	grep -qsxF DOMAINNAME=vm.internal "$lease" || continue
	link=${lease##*/}
	file=$(sed -n 's|^NETWORK_FILE=.*/||p' "/run/systemd/netif/links/$link")
	[ -n "$file" ] || continue
	mkdir -p "/etc/systemd/network/$file.d"
	printf '[Network]\nDomains=vm.internal\n' >"/etc/systemd/network/$file.d/debvisor.conf"
	systemd-run --no-block --collect --quiet resolvectl domain "$link" vm.internal
done
`

// onlineHotplugged makes the guest use added CPUs and memory at once. A kernel may leave either offline.
const onlineHotplugged = `[ -d /etc/udev/rules.d ] && cat >/etc/udev/rules.d/80-debvisor-hotplug.rules <<'END'
SUBSYSTEM=="cpu", ACTION=="add", TEST=="online", ATTR{online}=="0", ATTR{online}="1"
SUBSYSTEM=="memory", ACTION=="add", TEST=="state", ATTR{state}=="offline", ATTR{state}="online"
END
`

func vendorData(seed *api.CloudInit, hotplug bool) []byte {
	script := firstBootOnly + "umask 022\nset --"
	for _, u := range seed.Users {
		script += " '" + strings.ReplaceAll(u.Name, "'", `'\''`) + "'"
	}
	script += "\n" + addClashingUsers
	if seed.Network == "" {
		script += useSearchDomain
	}
	if hotplug {
		script += onlineHotplugged
	}
	return []byte(script + "exit 0\n")
}
