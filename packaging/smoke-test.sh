#!/usr/bin/env bash
# smoke-test.sh PACKAGE: installs the package as the README says, creates a cluster of one node, and boots a VM in it.
# It leaves both on the host, so run it as root on a fresh one that you can discard. It needs no other file of the repository.
set -euo pipefail

fail() {
  echo "smoke-test: $1" >&2
  exit 1
}

if [ $# -ne 1 ] || [ ! -f "$1" ]; then
  fail "name one package file, e.g.: $0 debvisor_VERSION_amd64.deb"
fi
[ "$(id -u)" -eq 0 ] || fail "installing the package needs root; run this with sudo"
systemctl show-environment >/dev/null 2>&1 || fail "systemd is not running; use a server or a VM instead of a container"
if command -v debvisor >/dev/null || [ -e /var/lib/debvisor ]; then
  fail "this host already has debvisor or its data; use a fresh host"
fi
package=$(realpath "$1")
unset "${!DEBVISOR_@}" # they could name another cluster

export DEBIAN_FRONTEND=noninteractive
apt-get -q -o DPkg::Lock::Timeout=300 update
apt-get -q -o DPkg::Lock::Timeout=300 --yes install "$package"
debvisor version

trap '[ $? -eq 0 ] || journalctl --no-pager --lines=200 --unit=debvisor --unit=libvirtd >&2' EXIT

# The output of init has a join token, so it stays out of the log.
printed=$(debvisor init --name smoke --default-network --key-file /root/admin.key </dev/null)
connect=$(grep -o 'export DEBVISOR_ADDR=.*' <<<"$printed") || fail "debvisor init printed no export line"
eval "$connect"

timeout 5m systemctl enable --now debvisor # the unit itself has no start timeout
debvisor doctor --smoke
echo "smoke-test: ${package##*/} passed"
