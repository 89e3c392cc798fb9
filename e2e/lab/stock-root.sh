#!/bin/bash
# stock-root.sh OUT RELATIONS: builds the file systems of the stock hosts.
#
#   OUT/tree      Debian 13 without libvirt. The packages that RELATIONS names are in apt's
#                 cache, so apt can install them without a network.
#   OUT/full      The same with these packages installed, which would take too long under emulation.
#   OUT/disk.raw  That as a disk.
set -euo pipefail
out=$1 relations=$2
tree=$out/tree full=$out/full

# within ROOT COMMAND...: runs a command in a root that has its own /proc.
within() {
  unshare --mount --pid --fork --mount-proc="$1/proc" chroot "$1" env DEBIAN_FRONTEND=noninteractive "${@:2}"
}

# identify ROOT NUMBER: gives a host its name and address.
identify() {
  echo "host$2" >"$1/etc/hostname"
  printf '127.0.0.1 localhost\n127.0.1.1 host%s\n' "$2" >"$1/etc/hosts"
  printf '[Match]\nName=eth0 host0\n[Network]\nAddress=10.0.0.%s/24\nGateway=10.0.0.254\nIPv6AcceptRA=no\n' "$2" \
    >"$1/etc/systemd/network/10-lab.network"
  echo 'nameserver 10.0.0.254' >"$1/etc/resolv.conf"
  : >"$1/etc/machine-id"
  rm -f "$1/var/lib/dbus/machine-id" "$1/usr/sbin/policy-rc.d"
}

mkdir -p "$out"
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
mmdebstrap --mode=root --variant=important --skip=cleanup/apt/lists --dpkgopt=force-unsafe-io \
  --include=systemd-sysv,dbus,udev,apparmor,openssh-server,man-db trixie "$tree" "deb $mirror trixie main"

# QEMU recommends its desktop front end, which would add hundreds of megabytes.
printf 'Package: qemu-system-gui qemu-system-modules-*\nPin: release *\nPin-Priority: -1\n' >"$tree/etc/apt/preferences.d/lab"
printf '#!/bin/sh\nexit 101\n' | install -m 0755 /dev/stdin "$tree/usr/sbin/policy-rc.d"
within "$tree" apt-get update
within "$tree" apt-get satisfy --yes --download-only "$relations"
within "$tree" systemctl enable systemd-networkd.service
within "$tree" systemctl mask apt-daily.timer apt-daily-upgrade.timer man-db.timer fstrim.timer e2scrub_reap.service
ssh-keygen -q -t ed25519 -N '' -C lab -f "$out/key"
install -D -m 0600 "$out/key.pub" "$tree/root/.ssh/authorized_keys"

cp -a "$tree" "$full"
mkdir -p "$full/etc/initramfs-tools/conf.d"
echo MODULES=list >"$full/etc/initramfs-tools/conf.d/lab"
within "$full" apt-get satisfy --yes "$relations, initramfs-tools"
printf 'virtio_pci\nvirtio_blk\next4\n' >>"$full/etc/initramfs-tools/modules"
within "$full" apt-get install --yes linux-image-amd64
within "$full" apt-get clean
# These would take minutes under emulation: indexing manual pages, compiling a hundred
# AppArmor profiles that confine nothing, and the updates of a first boot.
rm -f "$full/var/lib/man-db/auto-update"
grep -l --directories=skip 'flags=(unconfined)' "$full"/etc/apparmor.d/* | xargs rm
within "$full" /usr/lib/systemd/systemd-update-done
identify "$tree" 1
identify "$full" 2
cp -L "$full/vmlinuz" "$full/initrd.img" "$out"
mkfs.ext4 -q -d "$full" "$out/disk.raw" 20G
