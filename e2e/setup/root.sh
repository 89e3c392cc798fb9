#!/usr/bin/env bash
# root.sh COMMAND...: runs a command as root. It fails instead of asking for a password.
set -euo pipefail
if [ "$(id -u)" -eq 0 ]; then
  exec "$@"
fi
exec sudo -n "$@"
