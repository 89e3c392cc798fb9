#!/usr/bin/env bash
# zfs.sh: builds the ZFS modules for the kernel of lab.Host, and unpacks the
# programs of ZFS and udev beside them, in the lab's cache. It takes about ten
# CPU minutes, once for each kernel. Nothing is installed, and the machine's
# apt sources are not changed: Debian's contrib is read with a private list.
set -euo pipefail

say() { printf 'setup: %s\n' "$*"; }

cache=${XDG_CACHE_HOME:-$HOME/.cache}/debvisor-lab

private_apt() {
  "$1" -q -o Dir::Etc::SourceList="$work/sources.list" -o Dir::Etc::SourceParts=/nonexistent -o Dir::State::Lists="$work/lists" \
    -o Dir::Cache="$work/cache" -o APT::Sandbox::User="$(id -un)" "${@:2}"
}

# depends PACKAGE PATTERN prints the dependencies of a package whose names match.
depends() {
  private_apt apt-cache depends "$1" | sed -n "s/^ *Depends: \($2\)\$/\1/p"
}

# kernel_release prints the release that lab.Host has cached, or else the one that it will download.
kernel_release() {
  local kernel
  for kernel in "$cache"/host/root/boot/vmlinuz-*; do
    if [ -e "$kernel" ]; then
      printf '%s\n' "${kernel##*/vmlinuz-}"
      return
    fi
  done
  apt-cache depends linux-image-cloud-amd64 | sed -n 's/^ *Depends: linux-image-//p'
}

update_lists() {
  local suite key=/usr/share/keyrings/debian-archive-keyring.gpg
  suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
  mkdir -p "$work/lists/partial" "$work/cache/archives/partial"
  cat >"$work/sources.list" <<END
deb [signed-by=$key] http://deb.debian.org/debian $suite main contrib
deb [signed-by=$key] http://deb.debian.org/debian-security $suite-security main contrib
END
  private_apt apt-get update >/dev/null
}

# unpack DIR PACKAGE... downloads packages and unpacks them into a directory.
unpack() {
  local dir=$1 deb
  shift
  mkdir -p "$dir" "$work/debs"
  (cd "$work/debs" && private_apt apt-get download "$@" >/dev/null)
  for deb in "$work"/debs/*.deb; do
    dpkg-deb --extract "$deb" "$dir"
    rm "$deb"
  done
}

build_modules() {
  local src=$work/build/usr/src headers=linux-headers-$release needs
  mapfile -t needs < <(depends "$headers" 'linux-\(headers\|kbuild\)-.*')
  if [ "${#needs[@]}" -eq 0 ]; then
    say "Debian no longer has $headers; remove $cache/host to use the current kernel"
    return 1
  fi
  unpack "$work/build" zfs-dkms "$headers" "${needs[@]}"
  # The headers name their other half by an absolute path.
  sed -i "s|/usr/src/|$src/|" "$src/$headers/Makefile"
  cd "$src"/zfs-*
  if ! { ./configure --with-config=kernel --with-linux="$src/${needs[0]}" --with-linux-obj="$src/$headers" &&
    make -C module -j"$(nproc)" CONFIG_DEBUG_INFO_BTF_MODULES=; } >"$cache/zfs.log" 2>&1; then
    say "the ZFS modules did not build; see $cache/zfs.log"
    return 1
  fi
  mkdir -p "$work/root/modules"
  find module -name '*.ko' -exec cp {} "$work/root/modules" \;
  strip --strip-debug "$work"/root/modules/*.ko
}

unpack_programs() {
  local libraries
  mapfile -t libraries < <(depends zfsutils-linux 'lib\(nvpair\|uutil\|zfs\|zpool\).*' && depends udev 'libkmod.*\|libsystemd-shared')
  unpack "$work/root" zfsutils-linux udev "${libraries[@]}"
}

if ! command -v apt-get >/dev/null; then
  say "this machine has no apt-get; the tests that need ZFS say so and are skipped"
  exit
fi
mkdir -p "$cache"
exec 9>"$cache/zfs.lock"
flock 9
release=$(kernel_release)
dir=$cache/zfs-$release
if [ -d "$dir" ]; then
  say "ZFS for Linux $release is in $dir"
  exit
fi
say "building ZFS for Linux $release, which takes about ten CPU minutes"
work=$(mktemp -d "$cache/zfs.work-XXXXXX")
trap 'rm -rf "$work"' EXIT
update_lists
unpack_programs
build_modules
mv "$work/root" "$dir"
