#!/bin/bash
# Writes the frozen data of cluster version 4 into a directory: freeze.sh BINARY DIR
# It runs the script of version 3, with the commands below inserted after those of version 2.
set -euo pipefail
TESTDATA=$(realpath "$(dirname "$0")/..")
export TESTDATA
script=$(mktemp)
trap 'rm -f "$script"' EXIT

sed -e '/^TESTDATA=/d' -e '/v2\/freeze.sh/r /dev/stdin' "$TESTDATA/v3/freeze.sh" >"$script" <<'END'
cat <<'COMMANDS'
debvisor apply -f "$TESTDATA/v4/objects.hcl" --yes
debvisor cluster set --balance auto
debvisor backup-policy create nightly --store vault --vm-names web --cron '0 2 * * *' --keep-daily 7
debvisor vm create recovered --memory 64MiB --disk 1MiB
debvisor backup create recovered --store vault --name tuesday
debvisor vm stop recovered --force
debvisor vm recover recovered --from backup/tuesday --all-disks --yes
COMMANDS
END
bash "$script" "$@"
