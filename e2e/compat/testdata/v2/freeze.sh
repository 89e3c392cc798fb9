#!/bin/bash
# Writes the frozen data of cluster version 2 into a directory: freeze.sh BINARY DIR
# It runs the script of version 1, with the commands below inserted before the cluster backup.
set -euo pipefail
script=$(mktemp)
trap 'rm -f "$script"' EXIT
# shellcheck disable=SC2016 # the script expands it, to its newest snapshot
sed -e 's|data/snapshots/\*/state.bin|$(ls -t & \| head -1)|' \
	-e '/^debvisor key create/r /dev/stdin' "$(dirname "$0")/../v1/freeze.sh" >"$script" <<'END'
debvisor cost price-book create standard --currency EUR --cpu-hour 0.012
debvisor cost price-book assign standard --tenant default
debvisor backup-store create vault --url "$work/backups" --recovery-key-out vault.key
debvisor backup create web --store vault --name monday
debvisor job schedule report --cron @weekly --action compliance.report --arg standard=soc2
debvisor job execute report --wait
debvisor flag set checkout --enable --percent 10
debvisor alert silence node=node1 --for 2h --reason 'new disks'
debvisor license keygen --out issuer.key
debvisor license issuer add provider --public-key issuer.key.pub
debvisor license issue --key issuer.key --tenant shop --valid 1y --limit vms=10 --out shop.license
debvisor license install shop.license
debvisor vm create old --memory 64MiB --disk 1MiB
debvisor vm delete old --yes
END
chmod +x "$script"
"$script" "$@"
rm "$2/export.tar.gz" # its format is unchanged
