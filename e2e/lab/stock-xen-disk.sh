#!/bin/bash
# stock-xen-disk.sh OUT: adapts OUT/tree to emulation, and writes the disk and the boot files of a dom0.
set -euo pipefail
out=$1 tree=$1/tree

# Xen hides VME on the emulated CPU. libvirt then finds no matching CPU model, and exits.
sed -i "/name='vme'/d" "$tree"/usr/share/libvirt/cpu_map/x86_486*.xml
# The other drivers would add minutes to the start of libvirtd.
find "$tree/usr/lib/x86_64-linux-gnu/libvirt/connection-driver" -type f ! -name '*libxl*' ! -name '*secret*' -delete
printf '127.0.0.1 localhost\n10.0.0.2 host2\n10.0.0.3 host3\n' >"$tree/etc/hosts"
: >"$tree/etc/resolv.conf"
rm -f "$tree"/etc/hostname "$tree"/var/lib/dbus/machine-id

# Each system call of an emulated dom0 takes 0.2 ms, so the host runs only what Xen, libvirt and debvisor need. It has no udev.
find "$tree/etc/apparmor.d" -maxdepth 1 -type f ! -name usr.sbin.libvirtd -delete
find "$tree"/usr/lib/systemd/system-generators "$tree"/usr/lib/systemd/system/{sysinit,sockets,multi-user}.target.wants -mindepth 1 \
  ! -name '*journald*' ! -name 'dbus.*' ! -name systemd-tmpfiles-setup.service ! -name systemd-user-sessions.service -delete
find "$tree"/etc/systemd/system/*.wants -type l ! -name '*virt*' ! -name 'xen*' ! -name apparmor.service ! -name ssh.service -delete
chroot "$tree" systemctl mask systemd-machined.service tmp.mount
echo 'UsePAM no' >"$tree/etc/ssh/sshd_config.d/lab.conf"
echo 'LIBVIRTD_ARGS=' >"$tree/etc/default/libvirtd"

# The kernel passes "host" from its command line.
install -m 0755 /dev/stdin "$tree/lab-init" <<'END'
#!/bin/sh
export PATH=/usr/sbin:/usr/bin
mkdir -p /srv/shared
rm -rf /run/udev
hostname "host$host"
printf '%032d\n' "$host" >/etc/machine-id
modprobe -a xen-blkback xen-netback xen-gntalloc loop tun dm-thin-pool 9pnet_virtio
mount -t 9p -o trans=virtio,msize=131072 shared /srv/shared
ip address add "10.0.0.$host/24" dev eth0
ip link set eth0 up
ip route add default via 10.0.0.254
exec /usr/lib/systemd/systemd
END

zcat "$tree"/boot/xen-*-amd64.gz >"$out/xen"
cp "$tree"/boot/vmlinuz-*[0-9]-amd64 "$out/vmlinuz"
cp "$tree"/boot/initrd.img-*[0-9]-amd64 "$out/initrd.img"
mkfs.ext4 -q -E lazy_itable_init=0 -d "$tree" "$out/disk.raw" 16G
