#!/usr/bin/env bash
# bench-compare.sh REVISION PACKAGES GO_TEST_FLAG...: runs the benchmarks of REVISION and of the work tree, and compares them.
# It fails only for the number of allocations, which does not depend on the machine's load.
set -euo pipefail
read -ra patterns <<<"$2"
report=$PWD/build/reports/bench
old=$(mktemp -d)
trap 'rm -rf "$old"' EXIT
mkdir -p build/reports
git archive "$1" | tar -xC "$old"

# measure DIR FLAG... compiles the tests of only those packages that have benchmarks.
measure() (
  cd "$1"
  go list -f '{{.Dir}}' "${patterns[@]}" | while read -r dir; do
    if grep -qs '^func Benchmark' "$dir"/*_test.go; then go test -vet=off -run='^$' -benchmem -timeout=0 "${@:2}" "$dir"; fi
  done
)
benchstat() {
  go run golang.org/x/perf/cmd/benchstat@v0.0.0-20260908200009-22c9c6c9d4da "$@" "old=$report-old.txt" "new=$report-new.txt"
}

# Each side is compiled with the flags of its own Makefile.
flags=$(env -u GOFLAGS -u MAKEFLAGS make -sC "$old" --no-print-directory --eval 'flags: ; @printenv GOFLAGS || true' flags)
GOFLAGS=$flags measure "$old" "${@:3}" | tee "$report-old.txt"
measure . "${@:3}" | tee "$report-new.txt"
benchstat | tee "$report.txt"
# A row ends in: old, interval, new, interval, change ("~" if it is not significant), p-value. For rates, lower is worse.
benchstat -format=csv 2>/dev/null | awk -F, -v base="$1" '
  /^pkg: / { pkg = substr($0, 6) }
  /,vs base,/ { unit = $2 }
  $NF ~ /^p=/ {
    compared++
    old = $(NF-5); new = $(NF-3)
    if (unit ~ /\/s$/ ? old > 1.1 * new : new > 1.1 * old) {
      above++
      if (unit == "allocs/op") allocating++
      printf "%s %s: %g -> %g %s%s\n", pkg, $1, old, new, unit, $(NF-1) == "~" ? " (not significant)" : ""
    }
  }
  END {
    printf "%d of %d results are above 110 %% of %s, %d of them in allocs/op\n", above, compared, base, allocating
    exit !compared || allocating
  }' | tee -a "$report.txt"
