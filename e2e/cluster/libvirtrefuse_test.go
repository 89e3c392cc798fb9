//go:build lab

package cluster_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

// twoAlike are guests that want the same place in a network.
const twoAlike = `
network "alike" {
  driver  = "isolated"
  subnets = ["10.81.0.0/24"]
}

vm "ada" {
  cpus   = 1
  memory = "64MiB"
  nic {
    network = "alike"
    %s
  }
}

vm "bob" {
  cpus   = 1
  memory = "64MiB"
  nic {
    network = "alike"
    %[1]s
  }
}
`

// refuses asks for what nobody should get, and sees that the guest goes on.
func (g *guests) refuses(t *testing.T) {
	pid, dir := g.qemu(), t.TempDir()
	file := func(name, content string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	raw := file("raw", strings.Repeat("raw\x00", 1<<20))
	for _, args := range [][]string{{"-b", raw, "-F", "raw", filepath.Join(dir, "backed")}, {"-o", "data_file=" + filepath.Join(dir, "beside"), filepath.Join(dir, "parted"), "1M"}} {
		if out, err := exec.Command("qemu-img", append([]string{"create", "-q", "-f", "qcow2"}, args...)...).CombinedOutput(); err != nil {
			t.Fatalf("qemu-img create %v: %v: %s", args, err, out)
		}
	}
	g.Must("vm", "disk", "attach", "web", "extra", "--size", "1MiB")
	g.Must("vm", "snapshot", "create", "web", "both")
	g.Must("vm", "disk", "detach", "web", "extra", "--delete", "--yes")
	for _, test := range []struct{ args, says string }{
		{"volume create huge --node node1 --size 200TiB", "above its reserve"},
		{"volume grow web-root --size 1MiB", "cannot shrink"},
		{"vm disk detach web root --delete --yes", "is the boot disk"},
		{"image create bad --format qcow2 --file " + filepath.Join(dir, "backed"), "backing file"},
		{"image create bad --format qcow2 --file " + filepath.Join(dir, "parted"), "stores its data in an external file"},
		{"image create bad --format qcow2 --file " + raw, "is declared as qcow2"},
		{"apply -f " + file("mac.hcl", fmt.Sprintf(twoAlike, `mac = "52:54:00:00:00:07"`)), "52:54:00:00:00:07"},
		{"apply -f " + file("address.hcl", fmt.Sprintf(twoAlike, `addresses = ["10.81.0.7"]`)), "10.81.0.7"},
		{"apply -f " + file("lines.hcl", "vm \"ada\" {\n  cpus = 1\n  memory = \"64MiB\"\n  cloud_init {\n    hostname = \"a\\nusers: []\"\n  }\n}\n"), "hostname"},
		{"network create wrong --driver vlan --bridge br0 --vlan 4095", "4094"},
		{"image delete tiny --yes", "web-root"},
		{"vm snapshot revert web both --yes", "extra"},
	} {
		r := g.Run(strings.Fields(test.args)...)
		if r.Status == 0 || !strings.Contains(r.Stderr, test.says) {
			t.Errorf("want it refused with %q:\n%v", test.says, r)
		}
	}
	g.Must("vm", "snapshot", "delete", "web", "both", "--yes")
	g.onceOnly(t)
	g.same(t, pid)
	for list, name := range map[string]string{"volume": "huge", "image": "bad ", "network": "wrong", "vm": "ada"} {
		if r := g.Must(list, "list"); strings.Contains(r.Stdout, name) {
			t.Errorf("what was refused is there: %v", r)
		}
	}
}

// onceOnly opens the guest's display with a ticket, and fails to do it twice.
func (g *guests) onceOnly(t *testing.T) {
	t.Helper()
	ticket, err := g.conn.ConsoleTicket(t.Context(), "", "web", api.ConsoleVNC)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for n, want := range []string{"", "401"} {
		conn, err := openWithTicket(ctx, t, g.Cluster, g.Nodes[n], ticket)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("use %d of a ticket: %v, want %q", n+1, err, want)
		}
		if err == nil {
			_ = conn.CloseNow()
		}
	}
}
