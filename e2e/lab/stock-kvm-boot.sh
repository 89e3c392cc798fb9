#!/bin/bash
# stock-kvm-boot.sh ROOTS WORK: boots a stock host that has KVM, and waits for the end of standard input.
# QEMU emulates AMD-V with nested paging, so this machine needs no virtualization of its own.
# It runs as process 1 of new PID, mount and network namespaces, so the host ends with it.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
ip link set lo up
ip tuntap add host2 mode tap
ip address add 10.0.0.254/24 dev host2
ip link set host2 up

args='root=/dev/vda rw console=ttyS0 quiet net.ifnames=0 systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900'
# These only save time under emulation.
args+=' mitigations=off norandmaps nokaslr cryptomgr.notests init_on_alloc=0 fsck.mode=skip'
args+=' systemd.mask=getty.target systemd.mask=user@0.service kvm.halt_poll_ns=0'
mount --rbind /dev "$roots/full/dev"
mount --bind "$roots" "$roots/full/mnt"
mount --bind "$work" "$roots/full/var/tmp"
# The watchdog is the chipset's iTCO; a reset ends QEMU.
{
  TMPDIR=/var/tmp chroot "$roots/full" qemu-system-x86_64 -nodefaults -display none -no-reboot \
    -accel tcg -machine q35 -cpu EPYC,+svm,+npt,-monitor -smp 1 -m 4096 \
    -kernel /mnt/vmlinuz -initrd /mnt/initrd.img -append "$args" -drive file=/mnt/disk.raw,format=raw,if=virtio,snapshot=on \
    -nic tap,ifname=host2,model=virtio-net-pci,script=no,downscript=no -device virtio-rng-pci -serial stdio ||
    echo "The emulator failed with status $?."
  echo 'The host is off.'
} >"$work/host2.log" 2>&1 </dev/null &

cat >/dev/null
