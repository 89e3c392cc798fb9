#!/bin/bash
# stock-nfs-root.sh OUT: builds the Debian 13 parts of an emulated host.
#
#   OUT/kernel    Debian 13's kernel with its modules, and BusyBox, unpacked.
#   OUT/nfs.raw   A disk with a minimal Debian 13 that has nfs-kernel-server installed, with its default settings.
set -euo pipefail
out=$1
tree=$out/tree

mkdir -p "$out/kernel"
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
unshare --mount mmdebstrap --mode=root --variant=apt --skip=cleanup/apt/lists --dpkgopt=force-unsafe-io \
  --include=nfs-kernel-server trixie "$tree" "deb $mirror trixie main"

# Installing the kernel would build an initramfs, which the host does not use.
chroot "$tree" apt-get update
kernel=$(chroot "$tree" apt-cache depends linux-image-amd64 | sed -n 's/.*Depends: //p')
chroot "$tree" apt-get -o APT::Sandbox::User=root download "$kernel" busybox-static
for package in "$tree"/*.deb; do
  dpkg -x "$package" "$out/kernel"
done
ln -s usr/lib "$out/kernel/lib"

rm -r "$tree"/*.deb "$tree"/var/{lib,cache}/apt
mkfs.ext4 -q -d "$tree" "$out/nfs.raw" 1G
rm -rf --one-file-system "$tree"
