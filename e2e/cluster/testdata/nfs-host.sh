# The settings and the mounts of a host of the NFS lab. Its node expires well before its lease on the server does.
fencing='watchdog {
  device = "/dev/watchdog0"
}
failover {
  renew    = "1s"
  lease    = "30s"
  watchdog = "12s"
}'

# mount-export NAME OPTIONS runs Debian 13's mount.nfs. In a chroot, it could not reach this root's /srv.
cp /debian13/etc/netconfig /debian13/etc/protocols /debian13/etc/services /etc
cat >/usr/bin/mount-export <<'SCRIPT'
#!/bin/sh
libraries=/debian13/usr/lib/x86_64-linux-gnu
mkdir -p "/srv/$1"
exec $libraries/ld-linux-x86-64.so.2 --library-path $libraries /debian13/usr/sbin/mount.nfs "10.9.1.4:/srv/$1" "/srv/$1" -o "$2"
SCRIPT
chmod +x /usr/bin/mount-export
for export in nas manual backups; do
  mount-export $export hard
done
