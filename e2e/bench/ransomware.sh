# Plays one event on the disk of a guest: EVENT IMAGE. Run it in its own mount namespace.
set -euo pipefail
event=$1
image=$2
tree=$(dirname "$image")/tree
root=$(dirname "$image")/root
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)

if [[ $event == mkfs.* ]]; then
  if [[ ! -d $tree ]]; then
    mmdebstrap --mode=root --variant=minbase --dpkgopt=force-unsafe-io bookworm "$tree" "deb $mirror bookworm main"
    cp -rL "$(go env GOROOT)/src" "$tree/srv/documents"
  fi
  truncate -s 1G "$image"
  "$event" -q "$image"
fi
mkdir -p "$root"
mount -o loop "$image" "$root"
trap 'umount "$root"' EXIT

# documents N OFFSET: lists every Nth document.
documents() { find "$root/srv/documents" -type f | sort | sed -n "$2~$1p"; }

# scramble SUFFIX: gives the listed files random content, as a cipher would. With a suffix, new files replace them.
scramble() {
  perl -e 'open R, "/dev/urandom"; while (<STDIN>) {
    chomp; read R, $noise, -s; open F, $ARGV[0] ? ">" : "+<", "$_$ARGV[0]" or die $!; print F $noise; close F; unlink if $ARGV[0] }' "$1"
}

case $event in
mkfs.*) cp -a "$tree/." "$root" ;;
day*)
  documents 300 "${event#day}" | xargs -d '\n' sed -i '1i edited'
  seq -f "$event host service: request %g took a moment" 20000 >>"$root/var/log/service.log"
  ;;
encrypt-to-new-files) documents 3 1 | scramble .locked ;;
encrypt-in-place) documents 3 1 | scramble '' ;;
upgrade)
  echo "deb $mirror trixie main" >"$root/etc/apt/sources.list"
  cp /etc/hosts /etc/resolv.conf "$root/etc"
  install -D -m 644 {,"$root"}/etc/ssl/certs/ca-certificates.crt
  TMPDIR=/tmp DEBIAN_FRONTEND=noninteractive chroot "$root" sh -ec 'apt-get update --error-on=any; apt-get -y dist-upgrade'
  ;;
media) head -c 60M /dev/urandom >"$root/srv/video.mp4" ;;
trim)
  documents 3 1 | xargs -d '\n' rm
  sync -f "$root"
  fstrim "$root"
  ;;
esac
