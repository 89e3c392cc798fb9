#!/bin/sh
# san-host.sh NUMBER: sets up an emulated host, and serves a shell to the test on their private network.
set -e
hostname "node$1"
printf '127.0.0.1 localhost node%s\n' "$1" >/etc/hosts
ip link set eth0 up
ip address add "10.9.0.$1/24" dev eth0
mkdir -p /var/lib/debvisor /var/log/libvirt /var/lock /etc/libvirt /etc/debvisor /run/debvisor
ln -s /run /var/run
chmod 755 /
mount -t cgroup2 cgroup2 /sys/fs/cgroup
mount -t ext4 /dev/vda /var/lib/debvisor
echo 'libvirt-qemu:x:64055:64055::/:/bin/false' >>/etc/passwd
echo 'libvirt-qemu:x:64055:' >>/etc/group
printf 'auth_unix_rw = "none"\nkeepalive_interval = -1\n' >/etc/libvirt/libvirtd.conf
printf 'stdio_handler = "file"\ncgroup_controllers = [ "cpu" ]\n' >/etc/libvirt/qemu.conf
cat >/etc/debvisor/agent.hcl <<CONFIG
advertise  = "10.9.0.$1:7443"
hypervisor = "libvirt"
watchdog {
  soft = true
}
failover {
  renew    = "1s"
  lease    = "60s"
  watchdog = "20s"
}
CONFIG
# The agent must keep its timeouts on one emulated CPU: libvirt probes QEMU before it starts.
libvirtd --daemon
[ -e /var/lib/debvisor/agent.log ] || virsh capabilities >/dev/null
exec nc -ll -p 23 -e /bin/sh
