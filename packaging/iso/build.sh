#!/usr/bin/env bash
# build.sh PACKAGE IMAGE: builds the installer image around a debvisor package for amd64. It needs root.
set -euo pipefail
here=$(dirname "$0")
work=$(mktemp -d -p /var/tmp)
trap 'rm -rf --one-file-system "$work"' EXIT
"$here/root.sh" "$work" "$1"
"$here/pack.sh" "$work" "$2"
chown --reference="$1" "$2"
echo "iso: built $2"
