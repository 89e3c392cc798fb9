# A Ceph cluster with a monitor, a manager and a BlueStore OSD on each host. Its timing and replication are Ceph's defaults.
#
#   cephhosts.sh DIR prepare ADDRESS...   writes the configuration and the keys
#   cephhosts.sh DIR run N                runs the daemons of host N, from 0, until SIGTERM
#   cephhosts.sh DIR pool                 creates the pool and its user
set -eu
D=$1 mode=$2
shift 2
export CEPH_CONF=$D/ceph.conf
case $mode in
prepare)
  fsid=$(cat /proc/sys/kernel/random/uuid)
  cat >"$CEPH_CONF" <<X
[global]
fsid = $fsid
mon host = $*
public network = ${1%.*}.0/24
keyring = $D/admin.keyring
osd pool default pg autoscale mode = off
mon data avail warn = 1
mon data avail crit = 1
mon warn on slow ping time = 60000
mon clock drift allowed = 10
run dir = $D
admin socket =
crash dir = $D
log file = $D/\$name.log
mon cluster log file = $D/cluster.log
[mon]
mon data = $D/\$name
keyring = $D/mon.keyring
auth allow insecure global id reclaim = false
mgr initial modules =
[mgr]
mgr data = $D/\$name
keyring = $D/\$name/keyring
[osd]
osd data = $D/\$name
keyring = $D/\$name/keyring
crush location = root=default host=host\$id
bluestore block size = 4294967296
osd memory target = 939524096
osd op num shards = 1
X
  ceph-authtool --create-keyring "$D/admin.keyring" --gen-key -n client.admin --cap mon 'allow *' --cap osd 'allow *' --cap mgr 'allow *'
  ceph-authtool --create-keyring "$D/mon.keyring" --gen-key -n mon. --cap mon 'allow *'
  ceph-authtool "$D/mon.keyring" --import-keyring "$D/admin.keyring"
  monmaptool --create --fsid "$fsid" "$D/monmap"
  n=0
  for address; do
    monmaptool --addv "host$n" "[v2:$address:3300,v1:$address:6789]" "$D/monmap"
    n=$((n + 1))
  done ;;
run)
  n=$1
  trap 'kill $(jobs -p); wait; exit' TERM
  [ -d "$D/mon.host$n" ] || ceph-mon -i "host$n" --mkfs --monmap "$D/monmap" --keyring "$D/mon.keyring"
  ceph-mon -f -i "host$n" &
  if mkdir "$D/osd.$n" "$D/mgr.host$n" 2>/dev/null; then
    uuid=$(cat /proc/sys/kernel/random/uuid) key=$(ceph-authtool --gen-print-key)
    echo "{\"cephx_secret\": \"$key\"}" | ceph osd new "$uuid" "$n" -i -
    ceph-authtool --create-keyring "$D/osd.$n/keyring" --name "osd.$n" --add-key "$key" >/dev/null
    ceph-osd -i "$n" --mkfs --osd-uuid "$uuid"
    ceph auth get-or-create "mgr.host$n" mon 'allow profile mgr' osd 'allow *' -o "$D/mgr.host$n/keyring"
  fi
  ceph-osd -f -i "$n" &
  ceph-mgr -f -i "host$n" &
  wait ;;
pool)
  ceph health mute MGR_MODULE_DEPENDENCY --sticky # of Debian 13
  ceph osd pool create vms 8 8
  ceph auth get-or-create client.debvisor mon 'profile rbd' osd 'profile rbd pool=vms' mgr 'profile rbd pool=vms' -o "$D/user.keyring"
  rbd pool init vms ;;
esac
