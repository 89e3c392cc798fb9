#!/bin/bash
# debian-image.sh OUT: builds OUT/debian.qcow2, a Debian 13 cloud image that boots with BIOS.
set -euo pipefail
out=$1
tree=$out/tree disk=$out/disk.raw

within() {
  unshare --mount --pid --fork --mount-proc="$tree/proc" chroot "$tree" env DEBIAN_FRONTEND=noninteractive "$@"
}

# package NAME VERSION: builds /root/NAME_VERSION.deb, with a source package of another name and a configuration file.
package() {
  mkdir -p "$out/package/DEBIAN" "$out/package/etc"
  printf 'Package: %s\nSource: %s-source\nVersion: %s\nArchitecture: all\nMaintainer: lab\nDescription: test\n' "$1" "$1" "$2" \
    >"$out/package/DEBIAN/control"
  echo "/etc/$1" | tee "$out/package/etc/$1" >"$out/package/DEBIAN/conffiles"
  dpkg-deb --build "$out/package" "$tree/root/$1_$2.deb"
  rm -r "$out/package"
}

mkdir -p "$out"
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
mmdebstrap --mode=root --variant=apt --dpkgopt=force-unsafe-io \
  --include=systemd-sysv,dbus,udev,iproute2,netplan.io,cloud-init,cloud-guest-utils,e2fsprogs,fdisk,qemu-guest-agent,sudo,curl \
  --include=linux-image-cloud-amd64,zstd,grub-pc-bin,nginx,postgresql trixie "$tree" "deb $mirror trixie main"
: >"$tree/etc/apt/sources.list" # the guests have no route to a mirror

package probe 1.0
package probe 1.1
package removed 1.0
within dpkg --install /root/probe_1.0.deb /root/removed_1.0.deb
within dpkg --remove removed

within systemctl enable systemd-networkd.service
within systemctl mask apt-daily.timer apt-daily-upgrade.timer fstrim.timer e2scrub_reap.service
within /usr/lib/systemd/systemd-update-done
: >"$tree/etc/machine-id"
echo 'LABEL=root / ext4 defaults 0 0' >"$tree/etc/fstab"

# GRUB's core image follows the MBR, and has its whole configuration built in.
printf 'set root=(hd0,msdos1)\nlinux /vmlinuz root=LABEL=root rw console=ttyS0 quiet no_timer_check\ninitrd /initrd.img\nboot\n' \
  >"$tree/boot/early.cfg"
within grub-mkimage --format i386-pc --prefix /boot/grub --config /boot/early.cfg --output /boot/core.img biosdisk part_msdos ext2 linux
truncate --size 2G "$disk"
echo 'start=2048,type=83,bootable' | sfdisk --quiet "$disk"
dd if="$tree/usr/lib/grub/i386-pc/boot.img" of="$disk" bs=440 count=1 conv=notrunc status=none
dd if="$tree/boot/core.img" of="$disk" bs=512 seek=1 conv=notrunc status=none
mkfs.ext4 -q -F -L root -E offset=1048576,nodiscard -d "$tree" "$disk" 2047M
qemu-img convert -f raw -O qcow2 "$disk" "$out/debian.qcow2"
rm -r --one-file-system "$tree" "$disk"
