#!/usr/bin/env bash
# cputime.sh LOG COMMAND...: runs a test binary, and adds its user, system and clock seconds to LOG.
TIMEFORMAT="%1U %1S %1R ${PWD//%/%%}"
exec 8>&2 2>>"$1"
time "${@:2}" 2>&8 8>&-
