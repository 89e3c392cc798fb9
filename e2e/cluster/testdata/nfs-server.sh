# Starts what the units of nfs-kernel-server start, with the package's nfs.conf. The exports have the options that the guide gives.
mkdir -p /var/lib/debvisor/srv
mount --bind /var/lib/debvisor/srv /debian13/srv
for export in nas manual backups soft nfs3; do
  mkdir -p /debian13/srv/$export
  echo "/srv/$export 10.9.1.0/24(rw,sync,no_subtree_check,no_root_squash)" >>/debian13/etc/exports
done
sync
mkdir /run/rpc_pipefs
mount -t nfsd nfsd /proc/fs/nfsd
mount --bind /proc/fs/nfsd /debian13/proc/fs/nfsd
mount -t rpc_pipefs sunrpc /debian13/run/rpc_pipefs
chroot /debian13 /usr/sbin/nfsdcld
until ls -l "/proc/$(pidof nfsdcld)/fd" | grep -q inotify; do sleep 1; done # or the server would not remember its clients
chroot /debian13 /bin/sh -ec 'rpc.idmapd; exportfs -r; rpc.mountd; rpc.nfsd'
