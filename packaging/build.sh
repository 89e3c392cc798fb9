#!/usr/bin/env bash
# build.sh DIR VERSION ARCH...: builds DIR/debvisor_VERSION_ARCH.deb. make deb runs it after make build and make manual.
set -euo pipefail
umask 022
out=$1
export DEB_VERSION=$2 DEB_ARCH
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}
export SOURCE_DATE_EPOCH

if [ ! -e build/manual/contents.json ]; then
  echo "package: build/manual is missing or incomplete; run make manual" >&2
  exit 1
fi

stage=build/package
share=$stage/usr/share
rm -rf "$stage"
trap 'rm -rf "$stage"' EXIT
mkdir -p "$stage/usr/bin" "$share"/{debvisor,man/man1,doc/debvisor,bash-completion/completions,zsh/vendor-completions,fish/vendor_completions.d}

bin/debvisor completion bash >"$share/bash-completion/completions/debvisor"
bin/debvisor completion zsh >"$share/zsh/vendor-completions/_debvisor"
bin/debvisor completion fish >"$share/fish/vendor_completions.d/debvisor.fish"
bin/debvisor manual "$share/man/man1"
cat >"$share/doc/debvisor/changelog" <<CHANGELOG
debvisor ($DEB_VERSION) stable; urgency=medium

  * New features and corrected behavior are listed in docs/changelog.md
    and docs/corrections.md beside this file.

 -- $(sed -n 's/^maintainer: //p' packaging/nfpm.yaml)  $(date --rfc-email --utc --date="@$SOURCE_DATE_EPOCH")
CHANGELOG
gzip -9n "$share"/man/man1/* "$share/doc/debvisor/changelog"

# The manual is not compressed, so that its links work and grep finds its text.
cp -r --no-preserve=mode build/manual-markdown/. "$share/doc/debvisor"
# Nodes serve the site, and Debian's policy lets administrators delete /usr/share/doc.
cp -r --no-preserve=mode build/manual "$share/debvisor"

# Each architecture embeds its own supervisor. An overlay leaves the one in the source tree as it is.
printf '{"Replace": {"cmd/debvisor/internal/cli/embedded/supervisor.gz": "%s"}}\n' "$stage/supervisor.gz" >"$stage/overlay.json"
for DEB_ARCH in "${@:3}"; do
  build=(env GOOS=linux "GOARCH=$DEB_ARCH" go build -ldflags "-s -w -X main.version=$DEB_VERSION")
  "${build[@]}" -o "$stage/supervisor" ./cmd/supervisor
  gzip -9nf "$stage/supervisor"
  "${build[@]}" -overlay "$stage/overlay.json" -o "$stage/usr/bin/debvisor" ./cmd/debvisor
  "${build[@]}" -o "$stage/debvisor-vsphere" ./cmd/debvisor-vsphere
  find "$stage/usr" "$stage/debvisor-vsphere" -exec touch --date="@$SOURCE_DATE_EPOCH" {} + # nfpm keeps the modification times of a tree
  go tool -modfile=packaging/go.mod nfpm package --packager deb --config packaging/nfpm.yaml \
    --target "$out/debvisor_${DEB_VERSION}_$DEB_ARCH.deb"
done
