#!/usr/bin/env bash
# precompile.sh PACKAGE...: compiles the dependencies of programs into Go's cache, except those that have to wait for the panel.
set -euo pipefail
go list -e -deps -f '{{.ImportPath}} {{join .Deps " "}} ' "$@" | grep -v '/debvisor/api/panel ' | cut -d' ' -f1 | xargs go build
