#!/usr/bin/env bash
# root.sh OUT PACKAGE: builds the file system of the installer image. It needs root.
#
#   OUT/root     Debian 13 with packages.txt and the debvisor package, without any identity of a host
#   OUT/initrd   The initramfs of the medium
set -euo pipefail
umask 022
out=$1 package=$2
root=$out/root
here=$(dirname "$(realpath "$0")")

within() {
  unshare --mount --pid --fork --mount-proc="$root/proc" chroot "$root" env DEBIAN_FRONTEND=noninteractive LC_ALL=C "$@"
}

mkdir -p "$out"
mmdebstrap --mode=root --variant=important --skip=cleanup/apt/lists trixie "$root" "$here/debian.sources"

printf '#!/bin/sh\nexit 101\n' | install -m 0755 /dev/stdin "$root/usr/sbin/policy-rc.d"
echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/build"
echo efivarfs | install -D -m 0644 /dev/stdin "$root/usr/share/initramfs-tools/modules.d/uefi" # otherwise added only on a UEFI machine
packages=$(grep -v '^#' "$here/packages.txt" | xargs | sed 's/ /, /g')
relations="$(dpkg-deb --field "$package" Depends), $(dpkg-deb --field "$package" Recommends)"
within apt-get satisfy --yes --no-install-recommends "$relations, $packages"
cp "$package" "$root/tmp/debvisor.deb"
within dpkg --install /tmp/debvisor.deb
rm "$root/tmp/debvisor.deb"
for loader in grub-pc grub-efi-amd64; do
  mkdir -p "$root/usr/share/debvisor-installer/$loader"
  within env --chdir="/usr/share/debvisor-installer/$loader" apt-get download "$loader"
done

# Only the medium's initramfs gets live-boot.
sed -i 's/^update_initramfs=yes/update_initramfs=no/' "$root/etc/initramfs-tools/update-initramfs.conf"
within apt-get install --yes --no-install-recommends live-boot
install -m 0755 "$here/live-hook" "$root/etc/initramfs-tools/hooks/installer"
install -m 0755 "$here/live-boot" "$root/etc/initramfs-tools/scripts/init-bottom/installer"
within mkinitramfs -o /tmp/initrd "$(ls "$root/usr/lib/modules")"
mv "$root/tmp/initrd" "$out/initrd"
rm "$root"/etc/initramfs-tools/{hooks,scripts/init-bottom}/installer
within apt-get purge --yes --autoremove live-boot
sed -i 's/^update_initramfs=no/update_initramfs=yes/' "$root/etc/initramfs-tools/update-initramfs.conf"

within apt-get clean
rm -rf "$root"/var/lib/apt/lists/* "$root"/etc/apt/sources.list{,.d/*} "$root"/etc/apt/apt.conf.d/*mmdebstrap
rm "$root/etc/dpkg/dpkg.cfg.d/build" "$root/usr/sbin/policy-rc.d"
install -m 0644 "$here/debian.sources" "$root/etc/apt/sources.list.d"

# The installer creates these for each host. Some would describe the machine that built the image.
rm -f "$root"/etc/{ssh/ssh_host_*,iscsi/initiatorname.iscsi,hostname,resolv.conf} "$root/var/lib/dbus/machine-id"
: >"$root/etc/machine-id"
