#!/bin/busybox sh
# shellcheck shell=dash
# Process 1 of the probe guest. It answers the requests of probe.go on a virtio port.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
while read -r module; do insmod "/lib/modules/$module.ko"; done </etc/modules
acpid -d -c /etc/acpi >/dev/null 2>&1 &

# port NAME: prints the device of a virtio port, once the host has named it.
port() {
  until found=$(grep -lsx "$1" /sys/class/virtio-ports/*/name); do usleep 20000; done
  found=${found%/name}
  echo "/dev/${found##*/}"
}

# devices KIND FILE DIRECTORY...: prints the path of each device in sysfs, and the content of one of its files.
devices() {
  kind=$1 file=$2
  shift 2
  for device; do
    cd -P "$device" 2>/dev/null || continue
    id=
    read -r id <"$file"
    echo "$kind $PWD $id"
  done
}

hardware() {
  devices disk serial /sys/block/vd*
  devices nic address /sys/class/net/eth*
  [ -z "$generation" ] || echo "generation - $(devmem "$generation" 64)$(devmem $((generation + 8)) 64)"
}

# store DISK OFFSET LENGTH: writes standard input to a disk, and flushes it.
store() {
  dd of="/dev/$1" oflag=seek_bytes seek="$2" bs="$3" count=1 iflag=fullblock conv=notrunc,fsync status=none
}

# load DISK OFFSET LENGTH: prints a part of a disk, bypassing the page cache.
load() {
  dd if="/dev/$1" iflag=direct,skip_bytes skip="$2" bs="$3" count=1 status=none
}

# discard DISK OFFSET LENGTH: discards a part of a disk, and flushes it.
discard() {
  # The default limit would split the range inside clusters, which qcow2 then keeps.
  echo 1073741824 >"/sys/block/$1/queue/discard_max_bytes" &&
    blkdiscard -o "$2" -l "$3" "/dev/$1" &&
    dd if=/dev/null of="/dev/$1" conv=notrunc,fsync status=none
}

# Byte 42 of the ACPI table is the address of a page, and byte 40 of that page is the ID (QEMU, docs/specs/vmgenid).
generation=
if table=$(grep -ls VMGENID /sys/firmware/acpi/tables/SSDT*); then
  generation=$(($(od -An -tu4 -j42 -N4 "$table") + 40))
fi

/usr/sbin/qemu-ga -p "$(port org.qemu.guest_agent.0)" -f /run/qemu-ga.pid -t /run &
exec 3<>"$(port probe)"
while true; do
  if ! read -r tag request <&3; then
    echo >&3 # blocks until the host connects again
    continue
  fi
  echo "$tag" >&3
  $request <&3 >&3 2>&3
  echo "$tag$?" >&3
done
