//go:build e2e

package cluster_test

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	privateMarker = "onlyinthestate"
	nobodyID      = 65534

	privateFile = `
network "inside" {
  driver  = "nat"
  subnets = ["10.80.0.0/24"]
}
vm "web" {
  cpus   = 1
  memory = "128MiB"
  disk "root" { %[2]s }
  nic { network = "inside" }
  cloud_init {
    user_data = "#cloud-config\nruncmd: [echo %[1]s]\n"
  }
}
vm "db" {
  cpus   = 1
  memory = "128MiB"
  cloud_init {
    user "root" { password_hash = "$6$%[1]s$%[3]s" }
  }
}
`
)

func writeTemporary(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "input.hcl")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// usedNode is a cluster of one node, whose data directory other users may enter, as the package's tmpfiles.conf has it.
type usedNode struct {
	*harness.Cluster
	t    *testing.T
	node *harness.Node
}

func (u *usedNode) shell(script string) {
	u.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = u.node.DataDir()
	if out, err := cmd.CombinedOutput(); err != nil {
		u.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// restart runs a script in the data directory while the agent is down.
func (u *usedNode) restart(script string) {
	u.node.Kill()
	u.shell(script)
	u.node.Start()
	u.node.Ready(40 * time.Second)
}

func useNode(t *testing.T, c *harness.Cluster, disk string) *usedNode {
	u := &usedNode{Cluster: c, t: t, node: c.Nodes[0]}
	u.node.Append("raft {\n snapshot_threshold = 16\n snapshot_interval = \"1s\"\n}\n")
	u.restart("chmod o+x . .. ../..")
	u.Must("apply", "-f", writeTemporary(t, fmt.Sprintf(privateFile, privateMarker, disk, strings.Repeat("a", 86))))
	u.Must("secret", "put", "token", "--file", writeTemporary(t, privateMarker))
	for _, vm := range []string{"web", "db"} {
		waitRunning(t, u.Client(20*time.Second), vm, 2*time.Minute)
	}
	u.Must("vm", "snapshot", "create", "web", "before")
	u.Must("backup-store", "create", "vault", "--url", filepath.Join(u.node.DataDir(), "store"), "--node", u.node.Name,
		"--recovery-key-out", filepath.Join(t.TempDir(), "key"))
	u.Must("backup", "create", "web", "--store", "vault")
	tenants := 0
	harness.Until(t, 2*time.Minute, "a Raft snapshot has the marker", func() (bool, string) {
		tenants++
		u.Must("tenant", "create", fmt.Sprint("t", tenants))
		states, _ := filepath.Glob(filepath.Join(u.node.DataDir(), "snapshots", "*[0-9]", "state.bin"))
		return slices.ContainsFunc(states, func(path string) bool {
			raw, _ := os.ReadFile(path) // Raft may have removed it
			return bytes.Contains(raw, []byte(privateMarker))
		}), fmt.Sprint(states)
	})
	return u
}

// asNobody returns what a command prints for an unprivileged user, and whether it has succeeded.
func asNobody(args ...string) (string, bool) {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = "/"
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: nobodyID, Gid: nobodyID}}
	out, err := cmd.Output()
	return string(out), err == nil
}

// checkPrivate gives another user the name of every file and directory. That user may read only those that match a pattern.
func (u *usedNode) checkPrivate(when string, public ...string) {
	u.t.Helper()
	root := u.node.DataDir()
	if _, ok := asNobody("test", "-e", filepath.Join(root, "identity.json")); !ok {
		u.t.Fatal("the other user cannot enter the data directory, so the walk would prove nothing")
	}
	walked := 0
	_ = filepath.WalkDir(root, func(path string, _ fs.DirEntry, _ error) error { // files come and go
		walked++
		name, _ := filepath.Rel(root, path)
		_, writable := asNobody("test", "-w", path)
		if _, readable := asNobody("test", "-r", path); !readable && !writable {
			return nil
		}
		listed := slices.ContainsFunc(public, func(pattern string) bool {
			matches, _ := filepath.Match(pattern, name)
			return matches
		})
		if _, marked := asNobody("timeout", "10", "grep", "-q", privateMarker, path); marked || writable || !listed {
			u.t.Errorf("%s, another user can open %s; writable: %t; with the marker: %t", when, name, writable, marked)
		}
		return nil
	})
	u.t.Logf("%s, %d files and directories were tried", when, walked)
}

// openAll is worse than what release 1.3.0 has left, which is open only in snapshots, raft-wal, pools and domains.
const openAll = `for f in *; do case $f in ca.pem | store | pools | domains | networks | *.sock) ;; *) chmod -R a+rX "$f" ;; esac; done`

func TestOtherUsersCannotReadAUsedNode(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		t.Skip("requires root")
	}
	dir := harness.ShortDir(t)
	if err := os.Chmod(dir, 0o711); err != nil {
		t.Fatal(err)
	}
	u := useNode(t, harness.Start(t, harness.Options{Nodes: 1, Dir: filepath.Join(dir, "cluster")}), `size = "64MiB"`)
	u.checkPrivate("after its use")
	u.restart(openAll + "; mkdir -m 711 nas")
	u.checkPrivate("after a start with open modes")
	if info, err := os.Stat(filepath.Join(u.node.DataDir(), "nas")); err != nil || info.Mode().Perm() != 0o711 {
		t.Errorf("an administrator's own directory has changed: %v, %v", info, err)
	}
}
