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
