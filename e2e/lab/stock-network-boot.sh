#!/bin/bash
# stock-network-boot.sh ROOTS WORK: boots the host of stock-network-root.sh, as stock-boot.sh does.
# eth0 leads to 10.0.0.254. eth1 to eth3 share a switch with 10.0.1.254, which serves DHCP.
set -euo pipefail
roots=$1 work=$2

ip link set lo up
for n in 0 1; do
  ip link add "switch$n" address "02:00:00:00:00:0$n" up type bridge
  ip address add "10.0.$n.254/24" dev "switch$n"
done
nics=()
for n in 0 1 2 3; do
  ip tuntap add "tap$n" mode tap
  ip link set "tap$n" master "switch$((n > 0))" up
  nics+=(-nic "tap,ifname=tap$n,model=virtio-net-pci,script=no,downscript=no")
done
dnsmasq --conf-file=/dev/null --pid-file --port=0 --interface=switch1 --no-ping --leasefile-ro --dhcp-range=10.0.1.100,10.0.1.150

cd "$roots"
devices=()
[ ! -e devices ] || mapfile -t devices <devices

# Without address randomization, QEMU translates each shared library once, not for each process.
fast='norandmaps nokaslr mitigations=off init_on_alloc=0 lsm=capability quiet cryptomgr.notests fsck.mode=skip'
fast+=' systemd.mask=getty.target systemd.mask=systemd-logind.service systemd.condition_needs_update=0'
TMPDIR=$work qemu-system-x86_64 -nodefaults -display none -accel tcg -machine q35 -cpu qemu64,-svm -m 1536 \
  -kernel "$roots/vmlinuz" -initrd "$roots/initrd.img" -append "root=/dev/vda rw console=ttyS0 net.ifnames=0 $fast" \
  -drive "file=$roots/disk.raw,format=raw,if=virtio,snapshot=on" "${nics[@]}" "${devices[@]}" -device virtio-rng-pci \
  -serial stdio >"$work/host2.log" 2>&1 </dev/null &

cat >/dev/null
