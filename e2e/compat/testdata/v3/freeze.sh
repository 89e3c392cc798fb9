#!/bin/bash
# Writes the frozen data of cluster version 3 into a directory: freeze.sh BINARY DIR
# It runs the script of version 1, with the commands below and those of version 2 inserted before the cluster backup.
set -euo pipefail
TESTDATA=$(realpath "$(dirname "$0")/..")
export TESTDATA
script=$(mktemp)
trap 'rm -f "$script"' EXIT

additions() {
	cat <<'END'
printf 'unused value' | debvisor secret put ldap
debvisor apply -f "$TESTDATA/v3/objects.hcl" --yes
for i in {1..100}; do # enough records for compressed blocks in the audit log
	debvisor vm set idle --description "edit $i" >/dev/null
done
END
	grep '^debvisor ' "$TESTDATA/v2/freeze.sh"
	cat <<'END'
until compgen -G 'backups/data/_cluster/manifests/*' >/dev/null; do
	kill -0 "$agent"
	sleep 1
done
END
}

# shellcheck disable=SC2016 # the script expands it, to its newest snapshot
additions | sed -e 's|data/snapshots/\*/state.bin|$(ls -t & \| head -1)|' \
	-e '/^debvisor key create/r /dev/stdin' "$TESTDATA/v1/freeze.sh" >"$script"
cat >>"$script" <<'END'
tar --owner=0 --group=0 -c backups vault.key | gzip -9n >"$out/store.tar.gz"
chmod 644 "$out/cluster.backup"
END
chmod +x "$script"
"$script" "$@"
