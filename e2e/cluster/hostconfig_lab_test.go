//go:build lab

package cluster_test

import (
	"fmt"
	"strings"
	"testing"
)

// labHostConfig runs a unit that copies its file to /run, and fails for the content "broken". Containers have their own
// sysctls below net.
const labHostConfig = `host_config "site" {
  packages = ["site-hello"]
  sysctl   = { "net.ipv4.tcp_fin_timeout" = "47" }
  file "/etc/systemd/system/site.service" {
    content = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/usr/bin/cp /etc/site/site.conf /run/site.conf\n"
    restart = ["site.service"]
  }
  file "/etc/site/site.conf" {
    content  = "%s\n"
    validate = ["test", "-s", "%%s"]
    restart  = ["site.service"]
  }
  rollout {
    check = ["sh", "-c", "hello && ! grep broken /run/site.conf"]
  }
}
`

// labRepository offers the package site-hello, since the hosts have no network. It leaves apt's lists out of date.
const labRepository = `umask 022; mkdir -p /srv/site/hello/DEBIAN /srv/site/hello/usr/bin; cd /srv/site
printf 'Package: site-hello\nVersion: 1\nArchitecture: all\nMaintainer: Lab <lab@example.net>\nDescription: test\n' >hello/DEBIAN/control
printf '#!/bin/sh\n' >hello/usr/bin/hello; chmod 755 hello/usr/bin/hello; dpkg-deb --build hello hello.deb
cp hello/DEBIAN/control Packages
printf 'Filename: ./hello.deb\nSize: %s\nSHA256: %.64s\n' "$(stat -c %s hello.deb)" "$(sha256sum hello.deb)" >>Packages
echo 'deb [trusted=yes] file:/srv/site ./' >/etc/apt/sources.list.d/site.list`

// rollsOutHostConfig changes both hosts from under the shipped unit, whose sandbox cannot write /etc. It needs
// host_commands = true on both.
func (in *installation) rollsOutHostConfig(t *testing.T) {
	h, hosts := in.first, []stockHost{in.first, in.second}
	rollOut := func(content, state string) {
		h.write("site.hcl", strings.NewReader(fmt.Sprintf(labHostConfig, content)))
		h.must("debvisor apply -f site.hcl")
		hasText(t, h.must("debvisor host-config status site --wait --timeout 9m -o wide || true"), state)
	}
	for _, host := range hosts {
		host.must(labRepository)
	}
	const fin = "cat /proc/sys/net/ipv4/tcp_fin_timeout"
	before := []string{in.first.must(fin), in.second.must(fin)}

	rollOut("broken", "the check failed")
	for i, host := range hosts {
		host.must("test ! -e /etc/site; test ! -e /usr/bin/hello; test ! -e /etc/systemd/system/site.service; ! systemctl is-active site")
		hasText(t, host.must(fin), before[i])
	}

	rollOut("good", "complete: 2 of 2 nodes have version 2")
	for _, host := range hosts {
		host.must("hello; grep -x good /run/site.conf; systemctl is-active site; grep 47 /etc/sysctl.d/90-debvisor-site.conf")
		hasText(t, host.must(fin), "47")
	}

	rollOut("broken", "rolled back: 2 of 2 nodes have version 2")
	for _, host := range hosts {
		host.must("hello; grep -x good /run/site.conf")
	}

	h.must("echo edited >/etc/site/site.conf")
	h.until("debvisor host-config drift site -o wide | grep 'site.conf has different content'")
	h.must("debvisor host-config delete site --yes")
}
