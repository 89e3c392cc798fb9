#!/usr/bin/env bash
# sshd.sh: unpacks the OpenSSH server, the TOTP module and their missing
# dependencies into the lab's cache. Installing them would open this machine
# to SSH, so the tests copy them into a mount namespace instead.
set -euo pipefail

dir=${XDG_CACHE_HOME:-$HOME/.cache}/debvisor-lab/sshd
if [ -d "$dir" ] || ! command -v apt-get >/dev/null; then
  exit
fi
mkdir -p "${dir%/*}"
work=$(mktemp -d "$dir.work-XXXXXX")
trap 'rm -rf "$work"' EXIT
cd "$work"
apt-get --simulate install --reinstall --no-install-recommends openssh-server libpam-google-authenticator |
  awk '$1 == "Inst" { print $2 }' | xargs apt-get -q -o APT::Sandbox::User="$(id -un)" download >/dev/null
for deb in ./*.deb; do
  dpkg-deb --extract "$deb" root
done
mv -T root "$dir"
