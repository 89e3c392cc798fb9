#!/bin/bash
# stock-xen-guest.sh: runs in the Xen host's root, and builds a tiny guest in /srv/guest.
#
#   tiny.qcow2                 Boots with BIOS, UEFI, and Debian's grub-xen for PV and PVH.
#   vmlinuz, vmlinux, initrd   For a direct kernel boot.
set -euo pipefail
out=/srv/guest work=$(mktemp -d)
kernel=$(basename /usr/lib/modules/*-cloud-amd64)
mkdir -p $out "$work"/initrd/{bin,sbin,dev,proc,sys,run,tmp,mnt,disk,modules,etc/acpi/PWRF} "$work/disk/boot/grub"

cd "$work/initrd"
cp /usr/bin/busybox bin/
modprobe --set-version "$kernel" --show-depends --all xen-blkfront xen-netfront virtio_pci virtio_blk virtio_net virtio_console \
  virtio_scsi ata_piix sd_mod sr_mod isofs ext4 button evdev | awk '$1 == "insmod" && !seen[$2]++ {print 10 + n++, $2}' |
  while read -r number module; do xzcat "$module" >"modules/$number-$(basename "$module" .xz)"; done
# The kernel runs these when Xen asks the guest to shut down or reboot.
for action in poweroff reboot; do
  printf '#!/bin/sh\necho GUEST-%s >/dev/console\nsync\nexec busybox %s -f\n' "${action^^}" $action >sbin/$action
done
cp sbin/poweroff sbin/shutdown
cp sbin/poweroff etc/acpi/PWRF/00000080
cat >sbin/dhcp <<'END'
#!/bin/sh
[ "$1" = bound ] || exit 0
ip address add "$ip/$mask" dev "$interface"
[ -z "$router" ] || ip route add default via "$router"
echo "GUEST-ADDRESS $ip" >/dev/console
END
cat >init <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/sbin:/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module 2>/dev/null; done
acpid -d -c /etc/acpi >/dev/null 2>&1 &
hostname tiny
ip link set lo up
if ip link set eth0 up; then udhcpc -f -i eth0 -t 100 -T 5 -s /sbin/dhcp >/dev/null 2>&1 & fi
if [ ! -d /usr ]; then
  until mount -t ext4 -o noatime LABEL=tiny /disk; do sleep 1; done
  ln -s /disk/usr /disk/lib /disk/lib64 /
fi
for device in /dev/sr? /dev/xvdzz /dev/xvd[b-z]; do
  mount -t iso9660 -o ro $device /mnt 2>/dev/null || continue
  [ -e /mnt/meta-data ] || { umount /mnt; continue; }
  printf 'SEED-BEGIN\n%s\nSEED-END\n' "$(cat /mnt/meta-data)"
  hostname "$(sed -n 's/^local-hostname: *//p' /mnt/meta-data | tr -d "\"'")"
  break
done
type=$(cat /sys/hypervisor/guest_type 2>/dev/null || echo QEMU)
channel='-m isa-serial -p /dev/hvc1'
if port=$(ls /dev/vport*p1 2>/dev/null); then channel="-m virtio-serial -p $port"; fi
/usr/sbin/qemu-ga $channel -t /run -f /run/qemu-ga.pid -l /tmp/qemu-ga.log -d
echo "GUEST-READY $(hostname) type=$type note=$(cat /disk/note 2>/dev/null) boot=$(cat /proc/sys/kernel/random/boot_id)"
reboot() { /sbin/reboot; }
poweroff() { /sbin/poweroff; }
while true; do
  printf '# '
  if read -r line; then (eval "$line"); else sleep 1; fi
done
END
chmod +x init sbin/* etc/acpi/PWRF/*
# An emulated BIOS reads slowly, so the guest agent is on the disk and not in the disk's initrd.
find . | busybox cpio -o -H newc | zstd -15 >../disk/boot/initrd
for root in . ../disk; do
  { echo /usr/sbin/qemu-ga && ldd /usr/sbin/qemu-ga | grep -o '/[^ ]*'; } | xargs cp -L --parents -t $root
done
find . | busybox cpio -o -H newc >$out/initrd

cd "$work"
cp "/boot/vmlinuz-$kernel" $out/vmlinuz
# GRUB for PV guests cannot unpack zstd. The offsets are those of the x86 boot protocol; the payload ends with its size.
field() { od -An -j$(($1)) -N"$2" -tu"$2" $out/vmlinuz; }
dd if=$out/vmlinuz iflag=skip_bytes,count_bytes bs=1M status=none \
  skip=$((($(field 0x1f1 1) + 1) * 512 + $(field 0x248 4))) count=$(($(field 0x24c 4) - 4)) | zstd -dc >$out/vmlinux
cp $out/vmlinu[xz] disk/boot/
cat >disk/boot/grub/grub.cfg <<'END'
set kernel=vmlinuz
set port=ttyS0
if [ $grub_platform = xen ]; then set kernel=vmlinux; fi
if [ $grub_platform = xen -o $grub_platform = xen_pvh ]; then set port=hvc0; fi
linux /boot/$kernel console=$port quiet mitigations=off cryptomgr.notests nokaslr init_on_alloc=0 no_timer_check
initrd /boot/initrd
boot
END

printf 'search --label --set=root tiny\nconfigfile /boot/grub/grub.cfg\n' >early.cfg
modules=(part_msdos ext2 normal configfile search linux test)
grub-mkimage -O i386-pc -p '(,msdos1)/boot/grub' -o core.img biosdisk "${modules[@]}"
mkdir -p EFI/BOOT
grub-mkimage -O x86_64-efi -p /boot/grub -c early.cfg -o EFI/BOOT/BOOTX64.EFI "${modules[@]}"
truncate --size=128M disk.raw
printf '1M,120M,L,*\n121M,4M,U\n' | sfdisk --quiet disk.raw
mkfs.ext4 -q -b 4096 -J size=4 -L tiny -d disk -E offset=$((1 << 20)) disk.raw 120M
mformat -i disk.raw@@121M -T 8192
mcopy -s -i disk.raw@@121M EFI ::
dd if=/usr/lib/grub/i386-pc/boot.img of=disk.raw bs=440 count=1 conv=notrunc status=none
dd if=core.img of=disk.raw seek=1 conv=notrunc status=none
qemu-img convert -f raw -O qcow2 disk.raw $out/tiny.qcow2
rm -r "$work"
