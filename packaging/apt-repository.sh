#!/usr/bin/env bash
# apt-repository.sh DIR KEY DEB...: adds packages to the apt repository in DIR, and signs it with a key of the user's GnuPG keyring.
set -euo pipefail
umask 022
if [ $# -lt 3 ] || [ -z "$2" ]; then
  echo "usage: apt-repository.sh DIR KEY DEB..." >&2
  exit 2
fi
out=$1
key=$2
pool=pool/main/d/debvisor
architectures=(amd64 arm64)
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

gpg --batch --list-secret-keys "$key" >/dev/null
mkdir -p "$out/$pool"
for deb in "${@:3}"; do
  # shellcheck disable=SC2016 # dpkg-deb expands them
  target=$out/$pool/$(dpkg-deb --show --showformat='${Package}_${Version}_${Architecture}.deb' "$deb")
  if [ ! -e "$target" ]; then
    install -m 0644 "$deb" "$target"
  elif ! cmp --silent "$deb" "$target"; then
    echo "apt-repository: $target exists with other content; give the package a new version" >&2
    exit 1
  fi
done

# The index is signed beside the repository, so that a failure leaves the former one valid.
cd "$out"
suite=$work/stable
for arch in "${architectures[@]}"; do
  mkdir -p "$suite/main/binary-$arch"
  apt-ftparchive --arch "$arch" packages pool >"$suite/main/binary-$arch/Packages"
  gzip -9nk "$suite/main/binary-$arch/Packages"
done
fields=(Origin=debvisor Label=debvisor Suite=stable Codename=stable Components=main "Architectures=${architectures[*]}")
apt-ftparchive "${fields[@]/#/-oAPT::FTPArchive::Release::}" release "$suite" >"$work/Release"
gpg --batch --local-user "$key" --digest-algo SHA512 --output "$suite/InRelease" --clearsign "$work/Release"
gpg --batch --armor --export-options export-minimal --export "$key" >debvisor.asc
mkdir -p dists
cp -r "$suite" dists
