#!/usr/bin/env bash
# races.sh DIR COMMAND...: runs a command, and fails if any process that it starts reports a data race.
# The reports go to files in DIR, because tests kill their agents and so never see the race detector's exit status.
set -euo pipefail
mkdir -p "$1"
dir=$(cd "$1" && pwd)
rm -f "$dir"/race.*
status=0
GORACE="log_path='$dir/race' atexit_sleep_ms=0" "${@:2}" || status=$?
if cat "$dir"/race.* 2>/dev/null; then
  echo "races: data races were found; the reports are in $1" >&2
  exit 1
fi
exit "$status"
