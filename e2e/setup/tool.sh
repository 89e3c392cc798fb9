#!/usr/bin/env bash
# tool.sh NAME VERSION ARGUMENT...: runs a program from conda-forge, which it installs in bin/NAME-VERSION on first use.
# Without micromamba, it runs the program from the PATH.
set -euo pipefail
dir=$(cd "$(dirname "$0")/../.." && pwd)/bin/$1-$2
if [ ! -x "$dir/bin/$1" ] && command -v micromamba >/dev/null; then
  micromamba create --yes --quiet --no-rc --override-channels --channel conda-forge --prefix "$dir" "$1=$2" >&2
fi
if ! program=$(PATH=$dir/bin:$PATH command -v "$1"); then
  echo "setup: $1 is missing; install $1 $2, or micromamba to fetch it" >&2
  exit 1
fi
exec "$program" "${@:3}"
