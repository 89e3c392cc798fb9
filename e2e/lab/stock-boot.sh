#!/bin/bash
# stock-boot.sh ROOTS WORK: boots the stock hosts and waits for the end of standard input.
# It runs as process 1 of new PID, mount, network and cgroup namespaces, so the hosts end with it.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
mount -t proc proc /proc
mount -t tmpfs run /run
umount --recursive --lazy /sys
mount -t sysfs sys /sys
mount -t cgroup2 cgroup2 /sys/fs/cgroup

ip link set lo up
ip link add switch up type bridge
ip address add 10.0.0.254/24 dev switch
ip tuntap add host2 mode tap
ip link set host2 master switch up

mkdir "$work"/{changes,overlay,root} /sys/fs/cgroup/host1
# volatile skips fsync, so that a busy disk does not make the node report itself unready.
mount -t overlay overlay -o "volatile,lowerdir=$roots/tree,upperdir=$work/changes,workdir=$work/overlay" "$work/root"
(
  echo 0 >/sys/fs/cgroup/host1/cgroup.procs
  export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
  exec systemd-nspawn --boot --directory="$work/root" --machine=host1 --network-bridge=switch --capability=CAP_IPC_LOCK \
    --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only
) >"$work/host1.log" 2>&1 </dev/null &

if [ -n "${container_only:-}" ]; then
  cat >/dev/null
  exit
fi

# The second disk is empty, for LVM. The watchdog is the chipset's iTCO; a reset ends QEMU.
truncate --size=2G "$work/spare.raw"
slow='systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900'
# Without address randomization, QEMU translates each shared library once, not for each process.
slow+=' norandmaps nokaslr init_on_alloc=0 cryptomgr.notests quiet'
# This is Debian 13's QEMU: before 8.1, one CPU can run stale code while the other patches the kernel, which then panics.
mount --rbind /dev "$roots/full/dev"
mount --bind "$roots" "$roots/full/mnt"
mount --bind "$work" "$roots/full/var/tmp"
TMPDIR=/var/tmp chroot "$roots/full" qemu-system-x86_64 -nodefaults -display none -no-reboot \
  -accel tcg -machine q35 -cpu qemu64,-svm -smp 2 -m 3072 \
  -kernel /mnt/vmlinuz -initrd /mnt/initrd.img -append "root=/dev/vda rw console=ttyS0 net.ifnames=0 mitigations=off $slow" \
  -drive file=/mnt/disk.raw,format=raw,if=virtio,snapshot=on -drive file=/var/tmp/spare.raw,format=raw,if=virtio,cache=unsafe \
  -nic tap,ifname=host2,model=virtio-net-pci,script=no,downscript=no -device virtio-rng-pci \
  -serial stdio >"$work/host2.log" 2>&1 </dev/null &

cat >/dev/null
