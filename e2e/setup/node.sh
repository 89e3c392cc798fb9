#!/usr/bin/env bash
# node.sh COMMAND...: runs a command with a Node that can build the panel: the one
# of this machine, where it is new enough; else Debian's, where that is; else the
# one that npm brings, which stays in build/node. node.sh --plan only says what would be installed.
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)

version=26.15.1 # of npm's package "node"

enough() {
  command -v node >/dev/null && command -v npm >/dev/null &&
    node -e 'process.exit(parseInt(process.versions.node) >= 26 ? 0 : 1)'
}

export PATH="$root/build/node/node_modules/node/bin:$PATH"
if [ "$1" = --plan ]; then
  if ! enough; then
    "$root/e2e/setup/install.sh" --plan "$root/e2e/setup/node-packages.txt"
    echo "setup: will download Node $version into build/node, if npm is installed and its Node is too old"
  fi
  exit
fi
if ! enough; then
  "$root/e2e/setup/install.sh" "$root/e2e/setup/node-packages.txt" >&2
fi
if ! enough; then
  echo "setup: this Node is too old for the panel; taking $version from npm" >&2
  mkdir -p "$root/build/node"
  npm install --prefix "$root/build/node" --no-save --no-fund --no-audit --loglevel=error "node@$version" >&2
fi
exec "$@"
