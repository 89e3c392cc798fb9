#!/bin/sh
# change.sh VERB UNIT POINT CREDENTIALS: changes one mount unit, outside the agent's sandbox. Every verb can be repeated.
set -eu
verb=$1 unit=$2 point=$3 credentials=$4
file=/etc/systemd/system/$unit
umask 022

# replace FILE MODE writes standard input to a file, which is complete after a power cut.
replace() {
  install -D -m "$2" /dev/stdin "$1~"
  sync "$1~"
  mv "$1~" "$1"
}

# control VERB starts or stops the unit. systemctl does not say why that failed, so the journal is quoted.
control() {
  since=$(date +%s)
  systemctl "$1" "$unit" 2>/dev/null && return
  journalctl --sync || true
  journalctl --quiet --output=cat --since="@$since" --unit="$unit" | grep -E 'mount(\.[a-z4]+:|:| error)' | tail -n 4
  exit 1
}

# Most shares mount without keyutils, so only a missing mount helper is an error.
install_packages() {
  command -v "mount.${FILE_SYSTEM:?}" >/dev/null && command -v request-key >/dev/null && return
  # shellcheck disable=SC2086 # it is a list of words
  DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-remove --no-install-recommends ${PACKAGES:?} >/dev/null ||
    command -v "mount.$FILE_SYSTEM" >/dev/null
}

case $verb in
credentials)
  replace "$credentials" 0600
  ;;
install)
  replace "$file" 0644
  systemctl daemon-reload
  ;;
start)
  install_packages
  if ! findmnt --nocanonicalize --mountpoint "$point" >/dev/null; then
    mkdir -p "$point"
    # Not even root can write below an immutable directory. The agent's own checks do not depend on this.
    chattr +i "$point" 2>/dev/null || true
  fi
  [ -L "/etc/systemd/system/remote-fs.target.wants/$unit" ] || systemctl enable --quiet "$unit"
  [ "$(systemctl show --value --property=NeedDaemonReload "$unit")" = no ] || systemctl daemon-reload
  control start
  ;;
stop)
  control stop
  ;;
remove)
  rm -f "/etc/systemd/system/remote-fs.target.wants/$unit"
  control stop
  chattr -i "$point" 2>/dev/null || true
  rmdir "$point" 2>/dev/null || true
  systemctl reset-failed "$unit" 2>/dev/null || true
  rm -f "$credentials" "$file"
  systemctl daemon-reload
  ;;
esac
