#!/bin/sh
# apt.sh download|upgrade: the steps of a host update. It asks no question, keeps changed configuration files, and removes no package.
set -eu
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none APT_LISTBUGS_FRONTEND=none UCF_FORCE_CONFFOLD=1 LC_ALL=C.UTF-8
lock_seconds=900

upgrade() {
  apt-get dist-upgrade --quiet --yes --no-remove -o DPkg::Lock::Timeout=$lock_seconds -o Dpkg::Use-Pty=0 \
    -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold "$@"
}

# apt waits for the lock of dpkg, but not for those of its lists and downloads.
retry_while_locked() {
  deadline=$(($(date +%s) + lock_seconds))
  while :; do
    status=0
    output=$("$@" 2>&1) || status=$?
    case $status:$output in
    100:*'E: Could not get lock'*) [ "$(date +%s)" -lt "$deadline" ] || break ;;
    *) break ;;
    esac
    sleep 5
  done
  printf '%s\n' "$output"
  return "$status"
}

if [ "$1" = download ]; then
  retry_while_locked apt-get update --quiet --error-on=any
  mkdir -p /var/lib/apt/periodic
  touch /var/lib/apt/periodic/update-success-stamp
fi
retry_while_locked upgrade --download-only
if [ "$1" = upgrade ]; then
  upgrade
fi
