# Sets up the name, the links and the persistent disk of an emulated machine. The test sets $name, $number and $timing.
hostname "$name"
printf '127.0.0.1 localhost %s\n' "$name" >/etc/hosts
for link in /sys/class/net/eth*; do
  ip link set "${link##*/}" up
  ip address add "10.9.${link##*eth}.$number/24" dev "${link##*/}"
done
mkdir -p /var/lib/debvisor /var/lock
ln -s /run /var/run
chmod 755 /
mount -t ext4 /dev/vda /var/lib/debvisor
