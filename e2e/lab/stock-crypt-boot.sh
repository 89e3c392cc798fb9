#!/bin/bash
# stock-crypt-boot.sh ROOTS WORK: boots two hosts of stock-network-root.sh whose disks are files in WORK, and a Tang server
# at 10.0.0.254. It then reads "on" and "off" for that server from standard input.
set -euo pipefail
roots=$1 work=$2

mount --make-rprivate /
ip link set lo up
ip link add switch address 02:00:0a:00:00:fe up type bridge
ip address add 10.0.0.254/24 dev switch

mount --rbind /dev "$roots/tree/dev"
mount -t tmpfs none "$roots/tree/var/lib/tang"
chroot "$roots/tree" /usr/libexec/tangd-keygen /var/lib/tang
# shellcheck disable=SC2016 # the inner shell expands it
chroot "$roots/tree" sh -c 'jose jwk thp -a S256 -i $(grep -l verify /var/lib/tang/*.jwk)' >"$work/thumbprint"
on() {
  chroot "$roots/tree" socat TCP-LISTEN:80,reuseaddr,fork 'EXEC:/usr/libexec/tangd /var/lib/tang' 2>/dev/null </dev/null &
  tang=$!
}
off() { kill "$tang"; }

# boot NUMBER SERIAL:SIZE...
boot() {
  local host=host$1 disk devices=()
  ip tuntap add "$host" mode tap
  ip link set "$host" master switch up
  qemu-img create -q -f qcow2 -F raw -b "$roots/disk.raw" "$host-root.disk"
  for disk in "${@:2}"; do
    truncate --size="${disk#*:}" "$host-${disk%:*}.disk"
    devices+=(-drive "file=$host-${disk%:*}.disk,format=raw,if=none,cache=unsafe,id=${disk%:*}"
      -device "virtio-blk-pci,drive=${disk%:*},serial=${disk%:*}")
  done
  mkdir "$host-tpm"
  swtpm socket --tpm2 --daemon --tpmstate "dir=$work/$host-tpm" --ctrl "type=unixio,path=$host.tpm"

  local options='norandmaps nokaslr mitigations=off init_on_alloc=0 lsm=capability quiet cryptomgr.notests fsck.mode=skip'
  options+=' systemd.mask=getty.target systemd.condition_needs_update=0 systemd.default_timeout_start_sec=900'
  options+=' systemd.default_device_timeout_sec=900 systemd.mask=lab.service systemd.mask=tangd.socket'
  options+=' systemd.wants=systemd-networkd.service systemd.wants=systemd-network-generator.service'
  options+=" ip=10.0.0.$1:::255.255.255.0:$host:eth0:off"
  qemu-system-x86_64 -nodefaults -display none -accel tcg -machine q35 -cpu qemu64,-svm,+aes,+ssse3,+sse4.1 -m 1536 \
    -kernel "$roots/vmlinuz" -initrd "$roots/initrd.img" -append "root=/dev/vda rw console=ttyS0 net.ifnames=0 $options" \
    -drive "file=$host-root.disk,if=none,cache=unsafe,id=root" -device virtio-blk-pci,drive=root "${devices[@]}" \
    -chardev "socket,id=tpm,path=$host.tpm" -tpmdev emulator,id=tpm,chardev=tpm -device tpm-crb,tpmdev=tpm \
    -nic "tap,ifname=$host,model=virtio-net-pci,mac=02:00:0a:00:00:0$1,script=no,downscript=no" -device virtio-rng-pci \
    -serial stdio >"$host.log" 2>&1 </dev/null &
}

cd "$work"
on
boot 2 system:3G swap:64M vms:512M plain:512M {raid1,raid2,thin,mixed1,mixed2}:160M
boot 3 system:3G
while read -r order; do
  "$order"
done
