#!/bin/bash
# Writes the frozen data of cluster version 1 into a directory: freeze.sh OLD_BINARY DIR
# OLD_BINARY is built from commit 5d6e580. See README.md.
set -euo pipefail

# In a network namespace of its own, the node can reach neither the BMC nor anything else.
if [[ -z ${ISOLATED:-} ]]; then
	ISOLATED=1 exec unshare --map-root-user --net "$0" "$@"
fi
ip link set lo up

binary=$(realpath "$1") out=$(realpath "$2") work=$(mktemp -d) agent=
trap '[[ -z $agent ]] || kill "$agent"; wait; rm -rf "$work"' EXIT
cd "$work"
export HOME=$work DEBVISOR_ADDR=127.0.0.1:7443 DEBVISOR_KEY_FILE=$work/admin.key DEBVISOR_CACERT=$work/data/ca.pem

debvisor() { "$binary" "$@"; }

cat >objects.hcl <<'END'
tenant "shop" {
  description = "the web shop"
  quota { vms = 20 }
}
role "night-shift" {
  inherits = ["viewer"]
  rule {
    verbs = ["restart"]
    kinds = ["vm"]
  }
}
user "ada" {
  full_name = "Ada Lovelace"
  roles     = ["night-shift"]
}
pool "fast" {}
network "lan" {
  driver  = "nat"
  subnets = ["10.77.0.0/24"]
}
firewall "web" {
  rule {
    protocol = "tcp"
    ports    = ["443"]
    cidrs    = ["0.0.0.0/0"]
  }
}
volume "scratch" {
  pool = "fast"
  size = "1MiB"
}
vm "web" {
  labels = { tier = "gold" }
  cpus   = 1
  memory = "64MiB"
  disk "root" { image = "tiny" }
  nic {
    network   = "lan"
    firewalls = ["web"]
  }
}
vm "idle" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { image = "tiny" }
}
board "node1" {
  driver  = "redfish"
  address = "192.0.2.3"
  user    = "debvisor"
  secret  = secret("boards/ops")
  manual  = true
}
secret_hook "database" {
  secrets     = ["db/*"]
  restart_vms = true
}
END
printf 'frozen test passphrase' >passphrase
printf 'frozen disk' >tiny.raw
truncate -s 1M tiny.raw
printf 'data_dir = "%s"\nlisten = "%s"\nadvertise = "%s"\nhypervisor = "sim"\nrun_dir = "%s"\n' \
	"$work/data" "$DEBVISOR_ADDR" "$DEBVISOR_ADDR" "$work/run" >agent.hcl

debvisor init --data-dir data --key-file admin.key --name node1 --listen "$DEBVISOR_ADDR" --advertise "$DEBVISOR_ADDR" >/dev/null
"$binary" agent --config agent.hcl 2>agent.log &
agent=$!
until debvisor node list >/dev/null 2>&1; do
	kill -0 "$agent"
	sleep 1
done
printf 'first value' | debvisor secret put db/root
printf 'unused value' | debvisor secret put boards/ops
debvisor image create tiny --file tiny.raw --format raw
debvisor apply -f objects.hcl --yes
debvisor key create deploy --role night-shift >/dev/null
debvisor vm snapshot create web before
debvisor vm stop idle --force
debvisor vm export idle --to export
tar --owner=0 --group=0 -C export -c . | gzip -9n >"$out/export.tar.gz"
debvisor cluster backup --out "$out/cluster.backup" --passphrase-file passphrase
# The first line of a Raft snapshot names the cluster; the state follows it.
tail -n +2 data/snapshots/*/state.bin | gzip -9n >"$out/snapshot.gz"

# These changes follow the snapshot, so opening the data directory replays a log.
debvisor tenant create late --description 'created after the snapshot'
debvisor tenant create late 2>/dev/null && exit 1
debvisor vm set web --cpus 2
debvisor vm stop web --force
printf 'second value' | debvisor secret put db/root
kill "$agent"
wait "$agent"
agent=
# Without its unused, preallocated blocks, the log takes no space when it is unpacked.
fallocate --dig-holes data/raft-wal/*.wal
tar --sparse --owner=0 --group=0 --exclude=./sim --exclude=./pools -C data -c . | gzip -9n >"$out/data.tar.gz"
