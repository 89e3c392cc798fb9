#!/usr/bin/env bash
# progress.sh ACTIVITY COMMAND...: runs a command, and says every 30 seconds that it is still at work.
set -euo pipefail

# The input ends with this script, however that ends. read returns more than 128 after a timeout.
report() {
  until read -r -t 30 || (($? <= 128)); do
    printf '... still %s (%dm%02ds)\n' "$1" $((SECONDS / 60)) $((SECONDS % 60))
  done
}

exec 8> >(report "$1")
"${@:2}" 8>&-
