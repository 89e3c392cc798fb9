#!/usr/bin/env bash
# pack.sh DIR IMAGE: packs the result of root.sh as an image that boots from a DVD or a USB drive, with BIOS, UEFI and Secure Boot.
set -euo pipefail
umask 022
dir=$1 image=$2
root=$dir/root medium=$dir/medium
size_max=$((1 << 30))

rm -rf "$medium" "$dir/efi.img"
mkdir -p "$medium"/{.disk,live,boot/grub/i386-pc,EFI/boot}
cp "$root"/boot/vmlinuz-* "$medium/live/vmlinuz"
cp "$dir/initrd" "$medium/live/initrd"
mksquashfs "$root" "$medium/live/filesystem.squashfs" -quiet -no-progress -comp zstd -Xcompression-level 6 -b 1M
# shellcheck disable=SC2016 # dpkg expands it
chroot "$root" dpkg-query --show --showformat='${Package} ${Version} ${source:Package} ${source:Version}\n' >"$medium/packages.txt"
grep '^debvisor ' "$medium/packages.txt" | cut -d' ' -f1,2 >"$medium/.disk/info" # Debian's signed GRUB searches for this file
cp "$(dirname "$0")/grub.cfg" "$medium/boot/grub"

grub=$root/usr/lib/grub
cp "$grub"/i386-pc/*.{mod,lst} "$medium/boot/grub/i386-pc"
chroot "$root" grub-mkimage --format=i386-pc-eltorito --prefix=/boot/grub biosdisk iso9660 >"$medium/boot/grub/eltorito.img"

cp "$root/usr/lib/shim/shimx64.efi.signed" "$medium/EFI/boot/bootx64.efi"
cp "$grub/x86_64-efi-signed/gcdx64.efi.signed" "$medium/EFI/boot/grubx64.efi"
mformat -C -i "$dir/efi.img" -T 16384 ::
mcopy -s -i "$dir/efi.img" "$medium/EFI" ::

xorriso -as mkisofs -quiet -rational-rock -joliet -volid DEBVISOR_INSTALLER -output "$image" \
  --grub2-mbr "$grub/i386-pc/boot_hybrid.img" --mbr-force-bootable -partition_offset 16 \
  -append_partition 2 0xef "$dir/efi.img" -appended_part_as_gpt \
  -eltorito-boot boot/grub/eltorito.img -no-emul-boot -boot-load-size 4 -boot-info-table --grub2-boot-info \
  -eltorito-alt-boot -e --interval:appended_partition_2:all:: -no-emul-boot "$medium"

if [ "$(stat --format=%s "$image")" -gt $size_max ]; then
  echo "iso: $image is larger than 1 GiB; remove packages from packages.txt" >&2
  exit 1
fi
