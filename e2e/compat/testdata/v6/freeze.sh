#!/bin/bash
# Writes the frozen data of cluster version 6 into a directory: freeze.sh BINARY DIR
# It runs the script of version 5, with the commands below inserted after its own.
set -euo pipefail
TESTDATA=$(realpath "$(dirname "$0")/..")
export TESTDATA
script=$(mktemp)
trap 'rm -f "$script"' EXIT

sed -e '/^TESTDATA=/d' -e '/^debvisor backup hold/r /dev/stdin' "$TESTDATA/v5/freeze.sh" >"$script" <<'END'
debvisor cluster set --peer-leases --unmanaged-limit 10m
debvisor pool set nas --revoke-locks
debvisor backup-store set vault --scrub-every 90d
debvisor tenant set office --quota-backups 100 --quota-backup-data 1TiB
debvisor secret put db/token --generate
debvisor secret schedule db/token --cron '0 3 1 * *' --time-zone Europe/Berlin
printf '{"ignition": {"version": "3.4.0"}}' >config.ign
debvisor vm create flatcar --memory 64MiB --disk 1MiB --ignition config.ign
debvisor backup keep ruined --note evidence
END
bash "$script" "$@"
