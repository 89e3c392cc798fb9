#!/usr/bin/env bash
# Prints the package version of this checkout. A later commit sorts higher for dpkg:
# 1.2.3 on the tag v1.2.3, 1.2.3+20260131120000.1a2b3c4 after it, and 0.0.0+... before the first tag.
set -euo pipefail
if ! commit=$(TZ=UTC git log -1 --date=format-local:%Y%m%d%H%M%S --format=%cd.%h 2>/dev/null); then
  echo 0.0.0
  exit
fi
tag=$(git describe --tags --abbrev=0 --match='v[0-9]*' 2>/dev/null || echo v0.0.0)
version=$(tr - '~' <<<"${tag#v}") # a release candidate sorts before its release
git describe --tags --exact-match --match="$tag" >/dev/null 2>&1 || version+=+$commit
git diff --quiet HEAD || version+=+dirty
echo "$version"
