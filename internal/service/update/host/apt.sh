#!/bin/sh
# apt.sh download|upgrade SCOPE: the steps of a host update. It asks no question, keeps changed configuration files, and removes no package.
set -eu
export DEBIAN_FRONTEND=noninteractive APT_LISTCHANGES_FRONTEND=none APT_LISTBUGS_FRONTEND=none UCF_FORCE_CONFFOLD=1 LC_ALL=C.UTF-8
lock_seconds=900
scope=${2:-}

upgrade() {
  if [ "$scope" = debvisor ]; then
    set -- install --only-upgrade debvisor "$@"
  else
    set -- dist-upgrade "$@"
  fi
  apt-get "$@" --quiet --yes --no-remove -o DPkg::Lock::Timeout=$lock_seconds -o Dpkg::Use-Pty=0 \
    -o Dpkg::Options::=--force-confdef -o Dpkg::Options::=--force-confold
}

# restart_agent PID replaces that agent, unless the package has. A guest can need its agent for a moment after it has migrated.
restart_agent() {
  [ -z "$(systemctl show -P Job debvisor.service)" ] && [ "$(systemctl show -P MainPID debvisor.service)" = "$1" ] || return 0
  if ! debvisor agent --check; then
    echo "E: the new release does not accept the agent's configuration, so the old agent still runs"
    return 1
  fi
  if ! /usr/libexec/debvisor/guests-may-fail-over --restart 60; then
    systemctl restart debvisor.service
    return
  fi
  echo "E: the old agent still runs, to protect guests that could fail over"
  return 1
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
[ "$scope" != lists ] || exit 0
retry_while_locked upgrade --download-only
if [ "$1:$scope" = upgrade:debvisor ]; then
  agent=$(systemctl show -P MainPID debvisor.service)
  upgrade
  restart_agent "$agent"
elif [ "$1" = upgrade ]; then
  upgrade
fi
