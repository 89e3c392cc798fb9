#!/bin/bash
# debian-image.sh OUT apps|plain: builds OUT/debian.qcow2, a Debian 13 cloud image that boots with BIOS.
set -euo pipefail
out=$1 variant=$2
tree=$out/tree disk=$out/disk.raw
kernel_args='root=LABEL=root rw console=ttyS0 quiet no_timer_check'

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

# bootstrap PACKAGES [OPTION...]: installs the base system and a comma-separated list of packages.
bootstrap() {
  # shellcheck disable=SC2016 # apt expands it
  mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
  mmdebstrap --mode=root --variant=apt --dpkgopt=force-unsafe-io "${@:2}" \
    --include=systemd-sysv,dbus,udev,iproute2,netplan.io,cloud-init,cloud-guest-utils,e2fsprogs,fdisk,sudo \
    --include="linux-image-cloud-amd64,zstd,grub-pc-bin,$1" trixie "$tree" "deb $mirror trixie main"
  : >"$tree/etc/apt/sources.list" # the guests have no route to a mirror
}

apps() {
  bootstrap qemu-guest-agent,curl,nginx,postgresql
  package probe 1.0
  package probe 1.1
  package removed 1.0
  within dpkg --install /root/probe_1.0.deb /root/removed_1.0.deb
  within dpkg --remove removed
}

plain() {
  # shellcheck disable=SC2016 # the hooks expand it
  bootstrap openssh-server,systemd-resolved,qemu-guest-agent \
    --setup-hook='echo MODULES=list | install -D -m 0644 /dev/stdin "$1/etc/initramfs-tools/conf.d/lab"' \
    --setup-hook='printf "%s\n" virtio_pci virtio_blk virtio_scsi sr_mod ext4 |
      install -D /dev/stdin "$1/usr/share/initramfs-tools/modules.d/lab"' \
    --customize-hook='mkdir "$1/srv/mirror" && cd "$1/srv/mirror" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download qemu-guest-agent'
  within dpkg --purge qemu-guest-agent
  deb=$tree/srv/mirror/agent.deb
  mv "$tree"/srv/mirror/*.deb "$deb"
  {
    dpkg-deb --field "$deb"
    printf 'Filename: ./agent.deb\nSize: %s\nSHA256: %.64s\n' "$(stat --format=%s "$deb")" "$(sha256sum "$deb")"
  } >"$tree/srv/mirror/Packages"
  echo 'deb [trusted=yes] file:/srv/mirror ./' >"$tree/etc/apt/sources.list"
  # An RSA key and a locale would each take a minute under emulation.
  printf 'apt: {preserve_sources_list: true}\nssh_genkeytypes: [ed25519]\nlocale: false\n' >"$tree/etc/cloud/cloud.cfg.d/90-lab.cfg"
  ln -sf ../run/systemd/resolve/stub-resolv.conf "$tree/etc/resolv.conf"
  within groupadd --system admin
  # These features are slow under emulation, and a busy machine would still exceed systemd's timeouts.
  kernel_args+=' mitigations=off no5lvl clearcpuid=erms,fsrm,smap init_on_alloc=0 cryptomgr.notests lsm=capability fsck.mode=skip'
  kernel_args+=' systemd.ssh_auto=no systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900'
}

mkdir -p "$out"
"$variant"

within systemctl enable systemd-networkd.service
within systemctl mask apt-daily.timer apt-daily-upgrade.timer fstrim.timer e2scrub_reap.service
within /usr/lib/systemd/systemd-update-done
: >"$tree/etc/machine-id"
echo 'LABEL=root / ext4 defaults 0 0' >"$tree/etc/fstab"

# GRUB's core image follows the MBR, and has its whole configuration built in.
printf 'set root=(hd0,msdos1)\nlinux /vmlinuz %s\ninitrd /initrd.img\nboot\n' "$kernel_args" >"$tree/boot/early.cfg"
within grub-mkimage --format i386-pc --prefix /boot/grub --config /boot/early.cfg --output /boot/core.img biosdisk part_msdos ext2 linux
truncate --size 2G "$disk"
echo 'start=2048,type=83,bootable' | sfdisk --quiet "$disk"
dd if="$tree/usr/lib/grub/i386-pc/boot.img" of="$disk" bs=440 count=1 conv=notrunc status=none
dd if="$tree/boot/core.img" of="$disk" bs=512 seek=1 conv=notrunc status=none
mkfs.ext4 -q -F -L root -E offset=1048576,nodiscard -d "$tree" "$disk" 2047M
qemu-img convert -f raw -O qcow2 "$disk" "$out/debian.qcow2"
rm -r --one-file-system "$tree" "$disk"
