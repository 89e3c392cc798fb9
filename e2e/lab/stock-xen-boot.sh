#!/bin/bash
# stock-xen-boot.sh ROOTS WORK: boots the Xen hosts whose numbers are in XEN_HOSTS, and waits for the end of standard input.
# QEMU emulates AMD-V with nested paging, so this machine needs no virtualization of its own.
# It runs as process 1 of new PID, mount and network namespaces, so the hosts end with it.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
ip link set lo up
ip link add switch up type bridge
ip address add 10.0.0.254/24 dev switch
mkdir -p "$work/shared"
mount --rbind /dev "$roots/tree/dev"
mount -t proc proc "$roots/tree/proc"
mount --bind "$roots" "$roots/tree/mnt"
mount --bind "$work" "$roots/tree/var/tmp"

xen='console=com1 com1=115200 dom0_mem=2560M,max:2560M'
linux='root=/dev/vda rw console=hvc0 quiet net.ifnames=0 init=/lab-init systemd.default_timeout_start_sec=900'
# These only save time under emulation.
xen+=' spec-ctrl=no xpti=no pv-l1tf=no bootscrub=off'
linux+=' mitigations=off norandmaps nokaslr cryptomgr.notests init_on_alloc=0 fsck.mode=skip'
# With lazy FPU switching on the emulated CPU, domains get each other's vector registers, and their programs crash.
xen+=' spec-ctrl=eager-fpu'

for n in ${XEN_HOSTS:-2}; do
  ip tuntap add "host$n" mode tap
  ip link set "host$n" master switch up
  truncate --size=4G "$work/spare$n.raw"
  # Xen panics if the emulated CPU has MONITOR, and guests crash at RDTSCP.
  # With -icount, the host's clock slows down with the emulator; libxl has fixed timeouts of 10 s.
  {
    TMPDIR=/var/tmp chroot "$roots/tree" qemu-system-x86_64 -nodefaults -display none \
      -accel tcg -icount shift=2 -machine q35 -cpu EPYC,+svm,+npt,-monitor,-rdtscp -smp 1 -m 6144 \
      -kernel /mnt/xen -append "$xen" -initrd "/mnt/vmlinuz $linux host=$n,/mnt/initrd.img" \
      -drive file=/mnt/disk.raw,format=raw,if=virtio,snapshot=on -drive "file=/var/tmp/spare$n.raw,format=raw,if=virtio,cache=unsafe" \
      -virtfs local,path=/var/tmp/shared,mount_tag=shared,security_model=none -device virtio-rng-pci \
      -nic "tap,ifname=host$n,mac=52:54:00:00:00:0$n,model=virtio-net-pci,script=no,downscript=no" \
      -monitor "unix:/var/tmp/monitor$n,server,nowait" -serial stdio || echo "The emulator failed with status $?."
    echo 'The host is off.'
  } >"$work/host$n.log" 2>&1 </dev/null &
done

cat >/dev/null
