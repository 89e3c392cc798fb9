#!/bin/bash
# stock-xen-root.sh OUT: installs Debian 13 with Xen in OUT/tree.
set -euo pipefail
out=$1 tree=$1/tree

mkdir -p "$out"
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
# shellcheck disable=SC2016 # mmdebstrap passes the root
mmdebstrap --mode=root --variant=minbase --dpkgopt=force-unsafe-io \
  --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" && echo MODULES=list >"$1/etc/initramfs-tools/conf.d/lab"' \
  --setup-hook='printf "virtio_pci\nvirtio_blk\nvirtio_net\next4\n" | install -D /dev/stdin "$1/usr/share/initramfs-tools/modules.d/lab"' \
  --include=systemd-sysv,dbus,udev,openssh-server,iproute2,iputils-ping,procps,zstd,xz-utils,initramfs-tools,linux-image-amd64 \
  --include=xen-system-amd64,libvirt-daemon-driver-xen,qemu-system-xen,grub-xen-host,seabios,ipxe-qemu,ovmf \
  --include=libvirt-daemon-system,libvirt-clients,qemu-system-x86,qemu-utils,nftables,dnsmasq-base,lvm2,thin-provisioning-tools \
  --include=apparmor,ca-certificates,busybox-static,qemu-guest-agent,grub-pc-bin,grub-efi-amd64-bin,mtools,e2fsprogs,fdisk,socat \
  --include=linux-image-cloud-amd64 \
  --customize-hook='cd "$1/usr/src" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get source --download-only seabios' \
  trixie "$tree" "deb $mirror trixie main" "deb-src $mirror trixie main"
ssh-keygen -q -t ed25519 -N '' -C lab -f "$out/key"
install -D -m 0600 "$out/key.pub" "$tree/root/.ssh/authorized_keys"

# Debian's SeaBIOS reads an IDE disk one sector at a time, so an HVM guest would load its kernel for 25 minutes. This build uses DMA.
mkdir "$out/seabios"
tar -xf "$tree"/usr/src/seabios_*.orig.tar.?z -C "$out/seabios" --strip-components=1
printf 'CONFIG_%s\n' QEMU=y ROM_SIZE=256 ATA_DMA=y DEBUG_LEVEL=0 BOOTMENU=n USB=n TCGBIOS=n >"$out/seabios/.config"
# QEMU's AMD-V emulation can deliver an injected interrupt again inside its handler. On the caller's stack, handlers are reentrant.
sed -i 's/jmp irqentry_extrastack/jmp irqentry_arg/' "$out/seabios/src/romlayout.S"
for target in olddefconfig all; do MAKEFLAGS='' make -C "$out/seabios" PYTHON=python3 $target; done
cp "$out/seabios/out/bios.bin" "$tree/usr/share/seabios/bios-256k.bin"
rm -r "$out/seabios"
