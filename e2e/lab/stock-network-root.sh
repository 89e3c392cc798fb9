#!/bin/bash
# stock-network-root.sh OUT PACKAGES: builds the disk of a Debian 13 host that has all four network backends, none of them in use.
# ifupdown2 conflicts with ifupdown, so its package waits in /root.
set -euo pipefail
out=$1 tree=$1/tree

mkdir -p "$out"
# shellcheck disable=SC2016 # apt expands it
mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
# shellcheck disable=SC2016 # mmdebstrap passes the root
mmdebstrap --mode=root --variant=minbase --dpkgopt=force-unsafe-io \
  --setup-hook='mkdir -p "$1/etc/initramfs-tools/conf.d" && echo MODULES=list >"$1/etc/initramfs-tools/conf.d/lab"' \
  --setup-hook='printf "virtio_pci\nvirtio_blk\nvirtio_net\n" | install -D /dev/stdin "$1/usr/share/initramfs-tools/modules.d/lab"' \
  --include=systemd-sysv,dbus,udev,openssh-server,iproute2,iputils-ping,procps,tmux,initramfs-tools,linux-image-cloud-amd64 \
  --include=ifupdown,dhcpcd-base,bridge-utils,ifenslave,network-manager,netplan.io,wpasupplicant ${2:+"--include=$2"} \
  --customize-hook='cd "$1/root" && APT_CONFIG=$MMDEBSTRAP_APT_CONFIG apt-get download ifupdown2' \
  trixie "$tree" "deb $mirror trixie main"

# Tests reach the host through eth0, which no backend manages.
cat >"$tree/etc/systemd/system/lab.service" <<END
[Service]
Type=oneshot
ExecStart=ip address add 10.0.0.2/24 dev eth0
ExecStart=ip link set eth0 up
[Install]
WantedBy=multi-user.target
END
printf '[main]\nno-auto-default=*\n[keyfile]\nunmanaged-devices=interface-name:eth0\n' >"$tree/etc/NetworkManager/conf.d/lab.conf"
chroot "$tree" systemctl enable lab.service
chroot "$tree" systemctl disable NetworkManager.service wpa_supplicant.service
rm -f "$tree"/etc/systemd/system/multi-user.target.wants/{nfs-server,?mbd,smartmontools}.service # tests start their servers
chroot "$tree" systemctl mask apt-daily.timer apt-daily-upgrade.timer fstrim.timer ldconfig.service user@.service
echo host2 >"$tree/etc/hostname"
printf '127.0.0.1 localhost\n127.0.1.1 host2\n' >"$tree/etc/hosts"
echo 'nameserver 10.0.0.254' >"$tree/etc/resolv.conf"
ssh-keygen -q -t ed25519 -N '' -C lab -f "$out/key"
install -D -m 0600 "$out/key.pub" "$tree/root/.ssh/authorized_keys"
cp -L "$tree/vmlinuz" "$tree/initrd.img" "$out"
mkfs.ext4 -q -d "$tree" "$out/disk.raw" 4G
