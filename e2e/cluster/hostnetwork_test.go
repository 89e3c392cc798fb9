//go:build e2e

package cluster_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestTheNetworkEditorWorksAt80Columns(t *testing.T) {
	t.Parallel()
	if _, err := exec.LookPath("tmux"); err != nil {
		t.Skip("requires tmux")
	}
	root, socket := t.TempDir(), filepath.Join(t.TempDir(), "s")
	tmux := func(args ...string) string {
		return harness.RunProgram(t, nil, "tmux", append([]string{"-S", socket, "-f", os.DevNull}, args...)...).Stdout
	}
	tmux("new-session", "-d", "-x", "80", "-y", "24", harness.Binary(t)+" host-network edit --simulate "+root+"; read x")
	defer tmux("kill-server")
	for _, step := range [][2]string{
		{"", "a review and apply  q quit"},
		{"o Down Space eth1 Enter", "eth0,eth1"},
		{"v Down Down 4095 Enter", "1 to 4094"},
		{"C-u 20 Enter b Down Down Down Down Down Down 192.0.2.10/24", "New bridge interface"},
		{"Enter", "> br0"},
		{"a", "apply this change?"},
		{"y Enter", "keep it?"},
		{"n Enter", "return to the editor?"},
		{"y Enter", "review and apply"},
		{"a", "apply this change? [y/N]\n"},
		{"y Enter", "keep it? [y/N]\n"},
		{"y Enter", "the network of this host is applied"},
	} {
		tmux(append([]string{"send-keys"}, strings.Fields(step[0])...)...)
		harness.Until(t, rolloutPatience, step[1], func() (bool, string) {
			screen := tmux("capture-pane", "-p")
			return strings.Contains(screen, step[1]), screen
		})
		t.Log("\n" + tmux("capture-pane", "-p"))
	}
	hasText(t, readFile(t, root+"/etc/network/interfaces.d/debvisor"), "bond-slaves eth0 eth1", "bridge_ports bond0.20", "192.0.2.10/24")
}

func readFile(t *testing.T, name string) string {
	t.Helper()
	raw, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}
