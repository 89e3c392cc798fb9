# Mounts the disk with Debian 13's NFS programs. Their state is kept on the persistent disk.
mkdir /debian13
mount -t ext4 /dev/vdb /debian13
[ -d /var/lib/debvisor/nfs ] || cp -a /debian13/var/lib/nfs /var/lib/debvisor/nfs
mount --bind /var/lib/debvisor/nfs /debian13/var/lib/nfs
for dir in dev proc sys run; do
  mount --bind /$dir /debian13/$dir
done
cp /etc/hosts /debian13/etc
mkdir /run/rpcbind
chroot /debian13 /usr/sbin/rpcbind
chroot /debian13 /usr/sbin/rpc.statd
