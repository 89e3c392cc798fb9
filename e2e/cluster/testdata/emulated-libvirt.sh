# Makes an emulated machine a host: configures the agent and starts libvirt. An earlier script sets $fencing to the agent's HA settings.
mkdir -p /var/log/libvirt /etc/libvirt /etc/debvisor /run/debvisor
mount -t cgroup2 cgroup2 /sys/fs/cgroup
echo 'libvirt-qemu:x:64055:64055::/:/bin/false' >>/etc/passwd
echo 'libvirt-qemu:x:64055:' >>/etc/group
printf 'auth_unix_rw = "none"\nkeepalive_interval = -1\n' >/etc/libvirt/libvirtd.conf
printf 'stdio_handler = "file"\ncgroup_controllers = [ "cpu" ]\n' >/etc/libvirt/qemu.conf
cat >/etc/debvisor/agent.hcl <<CONFIG
advertise  = "10.9.0.$number:7443"
hypervisor = "libvirt"
timing     = "$timing"
$fencing
CONFIG
# The agent must keep its timeouts on one emulated CPU: libvirt probes QEMU before it starts.
libvirtd --daemon
[ -n "$skip_probe" ] || virsh capabilities >/dev/null
