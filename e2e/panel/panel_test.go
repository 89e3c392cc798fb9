//go:build e2e

package panel_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/panel"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakeboard"
	"github.com/debvisor/debvisor/e2e/issuer"
)

// On a machine that does a dozen other things everything takes its time.
const (
	patience = 4 * time.Minute  // of the browser, with each state that has to come
	timeout  = 20 * time.Minute // of all of it, which takes one when nothing else runs
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// TestPanelWorksInABrowser signs in in every way, makes a VM, moves it, sees what
// others do, deletes and takes that back, looks at every page that the panel
// declares, loses the node that serves it, goes on at another one, and is told when
// nothing can be changed any more. No page may
// write errors, break its policy, ask for what fails, or keep somebody out who
// cannot see or has no mouse.
func TestPanelWorksInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	c := harness.Start(t, harness.Options{Args: []string{"--host-commands"}})
	first := furnish(t, c)
	addStandbyRegion(t, c)
	newPublisher(t).addCatalog(t, c)
	c.Must("dns", "zone", "create", "site", "--domain", "example.org", "--nameservers", "ns1.example.com,ns2.example.com")
	machine := fakeboard.NewMachine(nil)
	board := fakeboard.StartRedfish(t, machine)
	pids := map[string]int{}
	for _, n := range c.Nodes {
		pids[n.Address] = n.PID()
	}
	nodes, err := json.Marshal(pids)
	if err != nil {
		t.Fatal(err)
	}
	browse(t, c, "browse.mjs", shots(t, "pages"), "PANEL_NODES="+string(nodes), "PANEL_FIRST="+first,
		"PANEL_PERSON="+issuer.Person, "PANEL_PERSONS_PASSWORD="+issuer.Password,
		"PANEL_BOARD="+board.At().String(), "PANEL_BOARD_FINGERPRINT="+board.Fingerprint(), "PANEL_BOARD_UUID="+fakeboard.UUID)
	if got := machine.Asked(); got != 1 {
		t.Errorf("the board was told to switch its machine %d times, want the one reset that the browser asked for", got)
	}
}

// TestDailyVMWorkInABrowser uses the tree, the row actions, the create and edit forms, the devices, a clone of a
// running VM, a shared image and the command palette.
func TestDailyVMWorkInABrowser(t *testing.T) {
	t.Parallel()
	needs(t)
	browse(t, harness.Start(t, harness.Options{Nodes: 1}), "daily.mjs", shots(t, "daily"))
}

// shots is the empty folder for the pictures of a test.
func shots(t *testing.T, name string) string {
	t.Helper()
	dir := filepath.Join(harness.Root(t), "build", "screenshots", name)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		t.Fatal(err)
	}
	return dir
}

// browse runs a script in a browser at the first node.
func browse(t *testing.T, c *harness.Cluster, script, shots string, env ...string) {
	t.Helper()
	browser, node, web := needs(t)
	log := filepath.Join(t.TempDir(), "browse.log")
	env = append(env, "PANEL_URL=https://"+c.Addresses()[0], "PANEL_KEY="+c.Key(), "PANEL_WEB="+web, "PANEL_SHOTS="+shots,
		"PANEL_BACKUPS="+t.TempDir(), "PANEL_BROWSER="+browser, "PANEL_PATIENCE="+strconv.FormatInt(patience.Milliseconds(), 10))
	p := harness.StartProcess(t, log, env, node, filepath.Join(harness.Root(t), "e2e", "panel", script))
	status := p.Exit(t, timeout)
	raw, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s", raw)
	if status != 0 {
		t.Errorf("the panel has faults: exit status %d; pictures are in %s", status, shots)
	}
}

// needs finds the browser, Node and the sources of the panel with what it is
// built with, or skips the test.
func needs(t *testing.T) (browser, node, web string) {
	t.Helper()
	built, err := panel.New()
	if err != nil {
		t.Fatal(err)
	}
	web = filepath.Join(harness.Root(t), "api", "panel", "web")
	if _, err := os.Stat(filepath.Join(web, "node_modules", "playwright-core")); built == nil || err != nil {
		t.Skip("requires the panel: make build")
	}
	if browser, err = exec.LookPath("chromium"); err != nil {
		t.Skip("requires Chromium: install the Debian package chromium")
	}
	// Where the machine's own Node is too old, make build has fetched one.
	node = filepath.Join(harness.Root(t), "build", "node", "node_modules", "node", "bin", "node")
	if _, err := os.Stat(node); err != nil {
		if node, err = exec.LookPath("node"); err != nil {
			t.Skip("requires Node: install the Debian package nodejs")
		}
	}
	return browser, node, web
}

// addStandbyRegion pairs the cluster with one that takes its recovery plans.
func addStandbyRegion(t *testing.T, c *harness.Cluster) {
	t.Helper()
	standby := harness.Start(t, harness.Options{Nodes: 1, Args: []string{"--region", "standby"}})
	var invite struct{ Token string }
	if err := json.Unmarshal([]byte(standby.Must("region", "invite", "--allow", "view,replicate", "-o", "json").Stdout), &invite); err != nil {
		t.Fatal(err)
	}
	c.Must("region", "add", "--token", invite.Token, "--allow", "view,replicate")
}

// furnish makes an object of every kind that has a page, and a provider that
// people come from. It returns the password that ada has at first.
func furnish(t *testing.T, c *harness.Cluster) (first string) {
	t.Helper()
	write := func(name, text string) string {
		file := filepath.Join(t.TempDir(), name)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}
	provider := issuer.Start(t)
	for _, n := range c.Nodes {
		n.Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_http = true\noutbound_ca = %q\n",
			write("provider.pem", string(provider.PEM))))
	}
	c.Must("secret", "put", "ops/oidc", "--file", write("secret", issuer.Secret))
	c.Must("apply", "--yes", "-f", write("corp.hcl", fmt.Sprintf("oidc_provider \"corp\" {\n  issuer = %q\n  client_id = %q\n  client_secret = secret(\"ops/oidc\")\n"+
		"  redirect_url = %q\n  grant \"ops\" {\n    roles = [\"developer\"]\n  }\n}\n", provider.URL, issuer.WebClient, issuer.Callback)))
	c.Must("apply", "-f", filepath.Join("e2e", "panel", "example.hcl"), "--yes")
	c.Must("vm", "snapshot", "create", "web", "before-upgrade")
	first = "canary tramway olive quartz"
	c.Must("user", "create", "ada", "--full-name", "Ada Lovelace", "--role", "operator", "--factor-required")
	c.Must("user", "password", "ada", "--password-file", write("first", first))
	c.Must("secret", "put", "boards/ops", "--file", write("board", fakeboard.Password))
	c.Must("secret", "put", "db/root", "--file", write("value", "a value"))
	return first
}
