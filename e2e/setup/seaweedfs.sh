#!/usr/bin/env bash
# seaweedfs.sh VERSION: installs SeaweedFS, the S3 server of the tests, into
# bin/seaweedfs-VERSION, unless it is already installed. It comes from
# conda-forge; without micromamba, the tests that need it are skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."

say() { printf 'setup: %s\n' "$*"; }

version=$1
dir=bin/seaweedfs-$version
if program=$(command -v weed); then
  say "the tests use $program"
elif [ -x "$dir/bin/weed" ]; then
  say "the tests use $dir/bin/weed"
elif ! command -v micromamba >/dev/null; then
  say "neither weed nor micromamba is installed; the tests that need an S3 server will be skipped"
else
  say "fetching SeaweedFS $version from conda-forge, for tests only"
  if ! micromamba create --yes --quiet --no-rc --override-channels --channel conda-forge --prefix "$PWD/$dir" "seaweedfs=$version" >/dev/null; then
    rm -rf "$dir"
    say "SeaweedFS $version is not available for this machine; the tests that need an S3 server will be skipped"
  fi
fi
