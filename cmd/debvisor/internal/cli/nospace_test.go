//go:build linux

package cli

import (
	"strings"
	"testing"
)

func TestAVolumeThatAPoolRefusesReportsNoSpace(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("image create base --format raw --file " + writeIn(t, t.TempDir(), "base", strings.Repeat("x", 4096)))
	u.must("pool set local --reserve 1000TiB")
	u.must("volume create data --image base --node node1")
	u.eventually("the replica says why it failed", func() bool {
		return strings.Contains(u.must("volume show data -o json").out, `"no_space"`)
	})
}
