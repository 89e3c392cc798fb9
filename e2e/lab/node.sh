# Process 1 of a lab node: node.sh DIR NAME, in namespaces of its own. Reads
# orders (start, kill, crash, pause, resume) line by line and answers "ok ORDER". Ends when its input
# does; the kernel then ends everything else in the process namespace. Needs
# bash: it collects orphaned processes while it waits for an order, which QEMU
# leaves when it goes to the background; dash does not.
set -eu
D=$1 N=$2
mount --make-rprivate /
mount -t proc proc /proc
# Without a cgroup tree in sight libvirt leaves its guests where they are, so
# nodes cannot collide on one name and keep the memory limits around them.
umount -R -l /sys/fs/cgroup 2>/dev/null || true
mount -t sysfs sysfs /sys
# Locks name their holder by its process ID, which means another one in each
# node: one that a node left behind would keep consoles locked in the next.
mkdir -p /var/lock
mount -t tmpfs tmpfs /var/lock
hostname "$N"
ip link set lo up
for f in hosts resolv.conf passwd group; do
  [ -e /etc/$f ] || : >/etc/$f
  mount --bind "$D/$f" /etc/$f
done
for pair in etc:/etc/libvirt run:/run/libvirt lib:/var/lib/libvirt log:/var/log/libvirt cache:/var/cache/libvirt; do
  mkdir -p "${pair#*:}"
  mount --bind "$D/${pair%%:*}" "${pair#*:}"
done
# Runs the daemon until "kill". One that ends otherwise is started again as its
# unit does it: on failure, after 100 ms, and not for ever. It is noted, unless
# it was told to crash.
serve() {
  while [ ! -e "$D/asked" ]; do
    rm -f /run/libvirt/libvirt-sock /run/libvirt/libvirt-sock-ro /run/libvirt/libvirtd.pid
    wrapper=()
    if [ -e "$D/wrapper" ]; then mapfile -t wrapper <"$D/wrapper"; fi
    "${wrapper[@]}" libvirtd -f /etc/libvirt/libvirtd.conf --pid-file /run/libvirt/libvirtd.pid &
    echo $! >"$D/daemon"
    status=0
    wait $! || status=$?
    : >"$D/daemon"
    if [ -e "$D/asked" ]; then return; fi
    if ! rm "$D/crash" 2>/dev/null; then
      echo "$status" >>"$D/ends"
      if [ $status = 0 ] || [ "$(wc -l <"$D/ends")" -ge 5 ]; then return; fi
    fi
    sleep 0.1
  done
}
signal() {
  pid=$(cat "$D/daemon")
  [ -z "$pid" ] || kill "$1" "$pid" 2>/dev/null || true
}
server=
while read -r order; do
  case $order in
  start)
    if [ -z "$server" ] || ! kill -0 "$server" 2>/dev/null; then
      rm -f "$D/asked"
      serve </dev/null >&2 &
      server=$!
    fi ;;
  kill)
    touch "$D/asked"
    while kill -0 "$server" 2>/dev/null; do
      signal -KILL
      sleep 0.02
    done
    server= ;;
  crash)
    touch "$D/crash"
    while [ -e "$D/crash" ] && kill -0 "$server" 2>/dev/null; do
      signal -SEGV
      sleep 0.02
    done ;;
  pause) signal -STOP ;;
  resume) signal -CONT ;;
  esac
  echo "ok $order"
done
