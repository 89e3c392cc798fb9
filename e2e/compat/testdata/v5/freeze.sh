#!/bin/bash
# Writes the frozen data of cluster version 5 into a directory: freeze.sh BINARY DIR
# It runs the script of version 4, with the commands below inserted after its own.
set -euo pipefail
TESTDATA=$(realpath "$(dirname "$0")/..")
export TESTDATA
script=$(mktemp)
trap 'rm -f "$script"' EXIT

sed -e '/^TESTDATA=/d' -e '/^debvisor vm recover/r /dev/stdin' "$TESTDATA/v4/freeze.sh" >"$script" <<'END'
mkdir nas
debvisor pool create nas --driver dir --path "$work/nas" --shared
debvisor apply -f "$TESTDATA/v5/objects.hcl" --yes
debvisor vm start ledger
debvisor backup-store set vault --lock 30d
debvisor vm snapshot create ledger clean --description 'before the attack'
debvisor backup create ledger --store vault --name ruined
debvisor vm snapshot revert ledger clean --yes
debvisor backup hold ledger --note ransomware
debvisor backup-store gc vault
tar --owner=0 --group=0 -C nas -c records | gzip -9n >"$out/pool.tar.gz"
END
bash "$script" "$@"
