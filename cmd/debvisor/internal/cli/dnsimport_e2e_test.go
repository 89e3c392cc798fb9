//go:build linux && e2e

package cli

import (
	"strings"
	"testing"
)

// With long values, few records need several plans and batches.
func TestDNSImportInBatches(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("tenant create other")
	file := writeIn(t, t.TempDir(), "large", "$GENERATE 1-45 h$ TXT "+strings.Repeat("x", 30000))
	command := "dns zone import large --tenant other --domain other.example -o json --file " + file
	u.must("tenant set other --quota-dns-records 44")
	u.exits(statusError, command)
	u.exits(statusNotFound, "dns zone show large --tenant other")
	u.must("tenant set other --quota-dns-records 45")
	u.says(command, `"changed": 46`)
	u.must("dns zone delete large --tenant other -o json")
	u.must("tenant delete other")
}
