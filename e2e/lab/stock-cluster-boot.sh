#!/bin/bash
# stock-cluster-boot.sh ROOTS WORK: boots three containers, and then reads "on NAME" and "off NAME" from standard input.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
umount --recursive --lazy /sys
for fs in proc:/proc tmpfs:/run sysfs:/sys cgroup2:/sys/fs/cgroup; do
  mount -t "${fs%:*}" none "${fs#*:}"
done
ip link set lo up
ip link add switch address 02:00:0a:00:00:fe up type bridge
ip address add 10.0.0.254/24 dev switch
mkdir -m 0755 "$work/nas"

install_host() {
  local dir=$work/$1
  mkdir -p "$dir"/{changes,overlay,root}
  mount -t overlay overlay -o "volatile,lowerdir=$roots/full,upperdir=$dir/changes,workdir=$dir/overlay" "$dir/root"
  sed -i "s/host2/$1/; s|10.0.0.2/|10.0.0.${1#node}/|" "$dir"/root/etc/{hostname,hosts,systemd/network/10-lab.network}
  # A stock host has not loaded br_netfilter, but this kernel may have.
  echo '-net.bridge.bridge-nf-call-* = 0' >"$dir/root/etc/sysctl.d/lab.conf"
}

on() {
  mkdir "/sys/fs/cgroup/$1"
  (
    echo 0 >"/sys/fs/cgroup/$1/cgroup.procs"
    export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
    exec unshare --mount systemd-nspawn --boot --directory="$work/$1/root" --machine="$1" --network-bridge=switch --bind="$work/nas:/nas" \
      --capability=CAP_IPC_LOCK --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only
  ) >>"$work/host${1#node}.log" 2>&1 </dev/null &
}

off() {
  ip link delete "vb-$1" # first, or the kernel would close the host's connections for it
  echo 1 >"/sys/fs/cgroup/$1/cgroup.kill"
  until grep -qx 'populated 0' "/sys/fs/cgroup/$1/cgroup.events"; do sleep 0.1; done
  find "/sys/fs/cgroup/$1" -type d -delete
}

for name in node1 node2 node3; do
  install_host $name
  on $name
done
while read -r order name; do
  "$order" "$name"
done
