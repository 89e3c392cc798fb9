#!/usr/bin/env bash
# version.sh [--release]: prints the package version of this tree. It is the number in internal/release/VERSION for a release,
# its tag and a source archive. Other commits add their time, as in 1.2.3+20260131120000, so that a later one sorts higher for dpkg.
set -euo pipefail
number=$(tr -d '[:space:]' <internal/release/VERSION)
version=$(tr - '~' <<<"$number") # a release candidate sorts before its release
# Without .git, git would answer for a repository that the archive was unpacked in.
if [ ! -e .git ] || ! committed=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd 2>/dev/null); then
  echo "$version"
  exit
fi
if [ -z "$(git tag --points-at HEAD --list "v$number")" ]; then
  if [ "${1:-}" != --release ]; then
    version+=+$committed
  elif [ -n "$(git tag --list "v$number")$(git tag --points-at HEAD --list 'v[0-9]*')" ]; then
    echo "release: v$number is another commit, or this commit has another tag; set its version in internal/release/VERSION" >&2
    exit 1
  fi
fi
git diff --quiet HEAD || version+=+dirty
echo "$version"
