#!/bin/bash
# stock-power-boot.sh ROOTS WORK: boots the machine of stock-boot.sh alone, and passes standard input to QEMU's monitor.
# Its iTCO watchdog reboots it, and QEMU outlasts its power-off.
set -euo pipefail
roots=$1 work=$2

ip link set lo up
ip tuntap add host2 mode tap
ip address add 10.0.0.254/24 dev host2
ip link set host2 up

fast='norandmaps nokaslr mitigations=off init_on_alloc=0 lsm=capability quiet cryptomgr.notests fsck.mode=skip'
fast+=' systemd.mask=getty.target systemd.default_timeout_start_sec=900'
mkfifo "$work/monitor"
TMPDIR=$work qemu-system-x86_64 -nodefaults -display none -no-shutdown -accel tcg -machine q35 -global ICH9-LPC.noreboot=off \
  -cpu qemu64,-svm -m 1536 -kernel "$roots/vmlinuz" -initrd "$roots/initrd.img" \
  -append "root=/dev/vda rw console=ttyS0 net.ifnames=0 $fast" -drive "file=$roots/disk.raw,format=raw,if=virtio,snapshot=on" \
  -nic tap,ifname=host2,model=virtio-net-pci,script=no,downscript=no -device virtio-rng-pci \
  -serial "file:$work/host2.log" -monitor stdio <"$work/monitor" >/dev/null &

cat >"$work/monitor"
