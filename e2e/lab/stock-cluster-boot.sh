#!/bin/bash
# stock-cluster-boot.sh ROOTS WORK: boots three containers, and then reads "on NAME" and "off NAME" from standard input.
# If mixed is set, node2 is an emulated machine, which stays on.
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
mkdir -m 0755 "$work"/nas{,/vms,/backups}

install_host() {
  local dir=$work/$1
  mkdir -p "$dir"/{changes,overlay,root}
  mount -t overlay overlay -o "volatile,lowerdir=$roots/full,upperdir=$dir/changes,workdir=$dir/overlay" "$dir/root"
  sed -i "s/host2/$1/; s|10.0.0.2/|10.0.0.${1#node}/|" "$dir"/root/etc/{hostname,hosts,systemd/network/10-lab.network}
  # A stock host has not loaded br_netfilter, but this kernel may have.
  echo '-net.bridge.bridge-nf-call-* = 0' >"$dir/root/etc/sysctl.d/lab.conf"
}

# boot returns 133 if the host has asked for a reboot.
boot() {
  (
    echo 0 >"/sys/fs/cgroup/$1/cgroup.procs"
    export SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_API_VFS_WRITABLE=network
    exec unshare --mount systemd-nspawn --boot --directory="$work/$1/root" --machine="$1" --network-bridge=switch --bind="$work/nas:/nas" \
      --capability=CAP_IPC_LOCK --register=no --keep-unit --link-journal=no --resolv-conf=off --timezone=off --console=read-only
  ) >>"$work/host${1#node}.log" 2>&1 </dev/null
}

on() {
  mkdir "/sys/fs/cgroup/$1"
  while boot "$1"; [ $? = 133 ]; do
    ip link delete "vb-$1" || true # the kernel may have removed it
    find "/sys/fs/cgroup/$1" -type d -delete
    mkdir "/sys/fs/cgroup/$1"
  done </dev/null >/dev/null 2>&1 &
}

off() {
  ip link delete "vb-$1" # first, or the kernel would close the host's connections for it
  echo 1 >"/sys/fs/cgroup/$1/cgroup.kill"
  until grep -qx 'populated 0' "/sys/fs/cgroup/$1/cgroup.events"; do sleep 0.1; done
  find "/sys/fs/cgroup/$1" -type d -delete
}

# emulate_node2 boots the machine of stock-boot.sh, which explains the options.
# A guest can migrate to it only if its CPU has at least the address bits of the real one.
emulate_node2() {
  local args='root=/dev/vda rw console=ttyS0 net.ifnames=0 systemd.hostname=node2 quiet'
  args+=' systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900 systemd.mask=getty.target'
  args+=' mitigations=off norandmaps nokaslr init_on_alloc=0 cryptomgr.notests fsck.mode=skip'
  ip tuntap add node2 mode tap
  ip link set node2 master switch up
  mount --rbind /dev "$roots/full/dev"
  mount -t proc proc "$roots/full/proc"
  mount --bind "$roots" "$roots/full/mnt"
  mount --bind "$work" "$roots/full/var/tmp"
  TMPDIR=/var/tmp chroot "$roots/full" qemu-system-x86_64 -nodefaults -display none \
    -accel tcg -machine q35 -global ICH9-LPC.noreboot=off -cpu qemu64,-svm,phys-bits=52 -smp 2 -m 4096 \
    -kernel /mnt/vmlinuz -initrd /mnt/initrd.img -append "$args" -drive file=/mnt/disk.raw,format=raw,if=virtio,snapshot=on \
    -virtfs local,path=/var/tmp/nas/vms,mount_tag=vms,security_model=passthrough \
    -virtfs local,path=/var/tmp/nas/backups,mount_tag=backups,security_model=passthrough \
    -nic tap,ifname=node2,model=virtio-net-pci,script=no,downscript=no -device virtio-rng-pci \
    -serial stdio >"$work/host2.log" 2>&1 </dev/null &
}

for name in node1 node2 node3; do
  if [ -n "${mixed:-}" ] && [ $name = node2 ]; then
    emulate_node2
  else
    install_host $name
    on $name
  fi
done
while read -r order name; do
  "$order" "$name"
done
