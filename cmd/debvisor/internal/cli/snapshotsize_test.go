//go:build linux

package cli

import (
	"fmt"
	"testing"
)

func TestARollbackWorksAfterTheFileCaughtUpWithAResize(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	dir := t.TempDir()
	file := func(size string) string {
		return writeIn(t, dir, "web.hcl", fmt.Sprintf(`vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = %q }
}`, size))
	}
	u.must("apply --yes -f " + file("1MiB"))
	u.must("vm start web")
	u.must("vm disk resize web root --size 2MiB")
	u.must("vm snapshot create web grown")
	u.must("apply --yes -f " + file("2MiB"))
	u.must("vm snapshot revert web grown --yes")
	u.says("plan -f "+file("2MiB"), "1 unchanged")
}

func TestAResizeDoesNotWaitForAVolumeThatNoNodeHasCreated(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("vm create later --memory 64MiB --disk 1MiB --off")
	u.says("vm disk resize later root --size 2MiB --timeout 5s", "will be created with 2 MiB")
	u.must("vm start later")
	u.says("volume show later-root", "ready", "2 MiB")
}
