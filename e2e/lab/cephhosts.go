package lab

import (
	_ "embed"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
)

//go:embed cephhosts.sh
var cephHostsScript string

// CephHosts is a Ceph cluster whose daemons the test runs on its own hosts. They keep their data when they are killed.
type CephHosts struct {
	Config  string // for programs that may do everything
	Keyring string // of client.debvisor, who has only the profile rbd for the pool vms

	dir string
}

// PrepareCephHosts configures one host for each IPv4 address, all in one /24. It starts nothing.
func PrepareCephHosts(t testing.TB, addresses ...string) *CephHosts {
	t.Helper()
	requireCeph(t)
	dir, err := os.MkdirTemp("", "dvceph")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	c := &CephHosts{Config: filepath.Join(dir, "ceph.conf"), Keyring: filepath.Join(dir, "user.keyring"), dir: dir}
	c.run(t, append([]string{"prepare"}, addresses...)...)
	return c
}

// Daemons is the command that runs the monitor, the manager and the OSD of a host until it gets SIGTERM.
func (c *CephHosts) Daemons(host int) []string { return c.command("run", strconv.Itoa(host)) }

// CreatePool blocks until enough daemons run.
func (c *CephHosts) CreatePool(t testing.TB) {
	t.Helper()
	c.run(t, "pool")
}

func (c *CephHosts) command(args ...string) []string {
	return append([]string{"bash", "-c", cephHostsScript, "cephhosts.sh", c.dir}, args...)
}

func (c *CephHosts) run(t testing.TB, args ...string) {
	t.Helper()
	words := append([]string{strconv.Itoa(int(cephTimeout.Seconds()))}, c.command(args...)...)
	if out, err := exec.Command("timeout", words...).CombinedOutput(); err != nil {
		t.Fatalf("cephhosts.sh %s: %v: %s", args[0], err, out)
	}
}
