//go:build e2e

package cluster_test

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestACatalogImageIsDownloadedWhenTheCommandIsRepeated(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 1})
	down := mirrorDebian(t, c, bytes.Repeat([]byte{0, 1, 2, 0xfe}, 1<<18))
	file := filepath.Join(t.TempDir(), "db.hcl")
	const text = "vm \"db\" {\n cpus = 1\n memory = \"64MiB\"\n disk \"root\" { image = \"debian-12\" }\n}\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	for command, advice := range map[string]string{
		"vm create web --image debian-13 --disk 16MiB": "image create debian-13 --file", "apply -f " + file: "image create NAME --file",
	} {
		down.Store(true)
		if r := c.Run(strings.Fields(command)...); r.Status == 0 || !strings.Contains(r.Stderr, advice) {
			t.Fatalf("want a failure that says %q:\n%v", advice, r)
		}
		down.Store(false)
		c.Must(strings.Fields(command)...)
	}
	c.Must("vm", "start", "web", "db")
	c.Must("image", "share", "debian-13")
	c.Must("tenant", "create", "shop")
	c.Must("vm", "create", "web", "--tenant", "shop", "--image", "debian-13", "--disk", "16MiB")
	contains(t, c.Must("image", "list", "--tenant", "shop"), "shared by default")
}
