#!/bin/bash
# debian13.sh COMMAND...: runs a command with Debian 13's libvirt and QEMU, e.g. as the argument of go test -exec. It needs root.
# The command gets a mount namespace with Debian 13's /usr, which the first run builds and caches. All other files are this machine's.
set -euo pipefail
packages=libvirt-daemon,libvirt-daemon-driver-qemu,libvirt-daemon-driver-secret,libvirt-clients,qemu-system-x86,qemu-utils
packages+=,iproute2,nftables,dnsmasq-base,procps,mount,ovmf,swtpm,swtpm-tools,xz-utils,e2fsprogs,xfsprogs
cache=${XDG_CACHE_HOME:-$HOME/.cache}/debvisor-lab/debian13-$(sha256sum <<<"$packages" | cut -c1-12)

mkdir -p "$cache"
(
  flock 9
  if [ ! -d "$cache/root" ]; then
    rm -rf --one-file-system "$cache/work"
    # shellcheck disable=SC2016 # apt expands it
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
    unshare --mount mmdebstrap --quiet --mode=root --variant=apt --dpkgopt=force-unsafe-io --include="$packages" \
      trixie "$cache/work" "deb $mirror trixie main"
    mv "$cache/work" "$cache/root"
  fi
) 9>"$cache/lock"

# shellcheck disable=SC2016 # the inner shell expands them
exec unshare --mount bash -euc '
  mount --bind /usr/local "$0/usr/local"
  mount --rbind "$0/usr" /usr
  mount --bind "$0/etc/ld.so.cache" /etc/ld.so.cache
  mount --bind "$0/etc/alternatives" /etc/alternatives
  exec "$@"' "$cache/root" "$@"
