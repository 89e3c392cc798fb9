#!/usr/bin/env bash
# opentofu.sh VERSION: installs OpenTofu from conda-forge into bin/opentofu-VERSION. If that is
# impossible, the tests of the provider use the tofu in the PATH, or are skipped.
set -euo pipefail
cd "$(dirname "$0")/../.."

dir=bin/opentofu-$1
if [ -x "$dir/bin/tofu" ]; then
  echo "setup: the tests use $dir/bin/tofu"
elif ! command -v micromamba >/dev/null ||
  ! micromamba create --yes --quiet --no-rc --override-channels --channel conda-forge --prefix "$PWD/$dir" "opentofu=$1" >/dev/null; then
  rm -rf "$dir"
  echo "setup: micromamba is missing or cannot fetch OpenTofu $1; the tests of the provider need tofu in the PATH"
fi
