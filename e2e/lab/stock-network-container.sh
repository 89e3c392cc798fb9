#!/bin/bash
# stock-network-container.sh ROOTS WORK: boots the host of stock-network-root.sh as a container, with eth0 and eth1 alone.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
umount --recursive --lazy /sys
for fs in proc:/proc tmpfs:/run sysfs:/sys cgroup2:/sys/fs/cgroup; do
  mount -t "${fs%:*}" none "${fs#*:}"
done
mount -o remount,bind,ro /sys # or systemd-nspawn waits for udev
ip link set lo up
for n in 0 1; do
  ip link add "switch$n" up type veth peer "eth$n"
  ip address add "10.0.$n.254/24" dev "switch$n"
done

mkdir "$work"/{changes,overlay,root} /sys/fs/cgroup/host2
mount -t overlay overlay -o "volatile,lowerdir=$roots/tree,upperdir=$work/changes,workdir=$work/overlay" "$work/root"
(
  echo 0 >/sys/fs/cgroup/host2/cgroup.procs
  SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network exec systemd-nspawn --boot --directory="$work/root" \
    --machine=host2 --network-interface=eth{0,1} --register=no --keep-unit --link-journal=no --resolv-conf=off --console=read-only
) >"$work/host2.log" 2>&1 </dev/null &

cat >/dev/null
