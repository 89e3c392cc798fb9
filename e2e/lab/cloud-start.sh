#!/bin/sh
# Process 1 of the cloud guest: does what Debian's units do, in their order, and
# lets people log in.
export PATH=/usr/sbin:/usr/bin:/sbin:/bin HOME=/root LC_ALL=C.UTF-8
exec </dev/null >/dev/ttyS0 2>&1
mkdir -p /dev/pts
mount -t devpts devpts /dev/pts
mount -t tmpfs run /run
mount -t tmpfs tmp /tmp
mkdir -p /run/network /run/lock
for port in /sys/class/virtio-ports/*; do
  [ "$(cat "$port/name" 2>/dev/null)" = org.qemu.guest_agent.0 ] && qemu-ga -m virtio-serial -p "/dev/${port##*/}" -d -t /run
done
/usr/lib/cloud-init/ds-identify # which its generator runs
cloud-init init --local         # cloud-init-local.service
ifup -a                         # networking.service
cloud-init init                 # cloud-init.service
cloud-init modules --mode=config
cloud-init modules --mode=final
mkdir -p /etc/dropbear
dropbear -R -s # keys only; its host key is created at the first connection
echo "CLOUD-READY $(hostname) after $(cut -d' ' -f1 /proc/uptime) s"
while true; do
  agetty --noclear --keep-baud 115200 ttyS0 vt100
done
