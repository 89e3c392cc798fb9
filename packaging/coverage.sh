#!/usr/bin/env bash
# coverage.sh MINIMUM PACKAGES MAKE_ARGUMENT...: runs tiers, and fails if they fail or cover less than MINIMUM percent of PACKAGES.
set -euo pipefail
# e2e/tier instruments the tests, and e2e/cluster/harness the binary that they start.
DEBVISOR_COVER=$(xargs go list <<<"$2" | paste -sd,)
export DEBVISOR_COVER GOCOVERDIR=$PWD/build/coverage
report=build/reports/coverage
rm -rf "$GOCOVERDIR" "$report".*
mkdir -p "$GOCOVERDIR" build/reports

status=0
# go test would repeat the list of all measured packages after each result.
make --jobs=1 --keep-going "${@:3}" 2>&1 |
  sed -uE '/^warning: no packages being tested/d; s/ ?\(?coverage: .* of statements in .*//' || status=$?
go tool covdata percent -i="$GOCOVERDIR" -pkg="$DEBVISOR_COVER" | tee "$report.txt"
go tool covdata textfmt -i="$GOCOVERDIR" -pkg="$DEBVISOR_COVER" -o="$report.out"
go tool cover -html="$report.out" -o="$report.html"
awk -v minimum="$1" 'NR > 1 { all += $2; if ($3) covered += $2 } END {
  percent = all ? 100 * covered / all : 0
  printf "total: %.2f %% of %d statements (minimum: %s %%)\n", percent, all, minimum
  exit percent < minimum
}' "$report.out" | tee -a "$report.txt"
exit "$status"
