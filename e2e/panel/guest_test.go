//go:build lab

package panel_test

import (
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/lab"
)

// TestARealGuestIsAtHandInABrowser makes a VM that QEMU runs, sees it boot on its
// serial console, moves it to another node while the console stays open, sees what it
// draws on its display and types there, and takes it back to a snapshot. Then it installs
// a second VM from an ISO.
func TestARealGuestIsAtHandInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	lab.Require(t)
	guest, l := lab.TinyGuestFor(t), lab.StartLibvirt(t, 3)
	args := []string{"--image", "tiny=" + guest.Disk, "--image", "installer=" + lab.InstallerISO(t, guest)}
	for _, socket := range l.Sockets() {
		args = append(args, "--libvirt-socket", socket)
	}
	c := harness.Start(t, harness.Options{Hypervisor: "libvirt", Args: args, Dir: filepath.Join(l.Dir(), "cluster")})
	browse(t, c, "guest.mjs", shots(t, "guest"))
}
