//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/examples"
	"github.com/debvisor/debvisor/plugins/sim"
)

// TestGuideCommandsWork runs every command of the console blocks in docs/guide,
// page by page, each page in order on a new cluster of three simulated nodes, in
// a folder of its own for the files that a page makes. A command after which the page shows "# exit status N" must
// end with that status.
func TestGuideCommandsWork(t *testing.T) {
	t.Parallel()
	runGuides(t, filepath.Join(harness.Root(t), "docs"), []guideException{withoutWatchdog})
}

// withoutWatchdog is there because these nodes have none. The VM runs, but the command says that it is not protected.
var withoutWatchdog = guideException{page: "high-availability", command: "debvisor vm create db --cpus 1 --memory 256MiB --ha lease",
	status: 4, step: "turns HA on for a running VM"}

// Each command runs in a shell of its own, but in the reader's one shell, an export would change the commands after it.
func TestGuideCommandsExportNothing(t *testing.T) {
	pages, _ := filepath.Glob(filepath.Join(harness.Root(t), "docs/guide/*.md"))
	for _, page := range pages {
		for _, command := range consoleCommands(string(fileBytes(t, page))) {
			if strings.HasPrefix(command, "export ") {
				t.Errorf("%s: set the variable for this command only: %s", page, command)
			}
		}
	}
}

// runGuides runs the guides below docs. exceptions has the commands that end with another status than their page shows.
func runGuides(t *testing.T, docs string, exceptions []guideException) {
	pages, err := filepath.Glob(filepath.Join(docs, "guide/*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("%s has no guides: %v", docs, err)
	}
	for _, page := range pages {
		name := strings.TrimSuffix(filepath.Base(page), ".md")
		t.Run(name, func(t *testing.T) {
			commands := consoleCommands(string(fileBytes(t, page)))
			if len(commands) == 0 {
				t.Fatalf("%s shows no command", page)
			}
			args := []string{"--host-commands"}
			if name == "xen" {
				args = append(args, "--xen-nodes", "2")
			}
			c := harness.Start(t, harness.Options{Args: args})
			folder := t.TempDir()
			if name == "adopt" {
				haveGuestsOfOthers(t, c.Nodes[0])
			}
			if name == "windows" {
				haveISOs(t, folder)
			}
			if name == "installer" {
				saveAnswerFile(t, page, folder)
			}
			session := readmeShell(t, c, folder)
			for _, command := range commands {
				command, status := wantedStatus(command)
				for _, e := range exceptions {
					if e.page == name && e.command == command {
						t.Logf("%s exits with status %d: %s", command, e.status, e.step)
						status = e.status
					}
				}
				command = onTestCluster(command, docs, folder)
				if r := session(command); r.Status != status {
					t.Errorf("$ %s\n%s%sexit status %d, want %d", command, r.Stdout, r.Stderr, r.Status, status)
				}
			}
			if name == "export" {
				takeInElsewhere(t, filepath.Join(folder, "web-export"))
			}
		})
	}
}

// onTestCluster adapts a command for a packaged cluster to the test's image and folders. Plans keep the catalog's image, because
// they download nothing.
func onTestCluster(command, docs, folder string) string {
	if !strings.Contains(command, "--plan") {
		command = examples.Tiny(command)
	}
	return strings.NewReplacer(examples.Installed, docs, " /srv/", " "+folder+"/").Replace(command)
}

// haveISOs puts empty files where the reader has downloaded the installer of Windows and its drivers.
func haveISOs(t *testing.T, folder string) {
	t.Helper()
	for _, name := range []string{"win11.iso", "virtio-win.iso"} {
		if err := os.WriteFile(filepath.Join(folder, name), make([]byte, api.MiB), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// saveAnswerFile saves the page's example, as its reader does.
func saveAnswerFile(t *testing.T, page, folder string) {
	t.Helper()
	_, rest, _ := strings.Cut(string(fileBytes(t, page)), "```hcl installer\n")
	example, _, _ := strings.Cut(rest, "```")
	if err := os.WriteFile(filepath.Join(folder, "install.hcl"), []byte(example), 0o600); err != nil {
		t.Fatal(err)
	}
}

// haveGuestsOfOthers puts the guests on a node that the page on them is about.
func haveGuestsOfOthers(t *testing.T, n *harness.Node) {
	t.Helper()
	for i, name := range []string{"mail", "Web_1"} {
		err := sim.AddForeign(filepath.Join(n.DataDir(), "sim"), api.ForeignDomain{ID: uuid.NewString(), Name: name, State: api.InstanceRunning, CPUs: 2, MemoryBytes: 256 * api.MiB,
			Disks: []api.ForeignDisk{{Device: "vda", Path: filepath.Join(n.Dir, name+".qcow2"), Format: api.FormatQCOW2}},
			NICs:  []api.ForeignNIC{{MAC: fmt.Sprintf("52:54:00:12:34:%02x", i), Bridge: "br0"}}})
		if err != nil {
			t.Fatal(err)
		}
	}
}

// takeInElsewhere imports an exported VM into a cluster that knows nothing of it.
// Exported from there it is the same again.
func takeInElsewhere(t *testing.T, export string) {
	t.Helper()
	to, again := harness.Single(t), filepath.Join(t.TempDir(), "again")
	to.Must("plan", "-f", filepath.Join(export, "vm.hcl"))
	to.Must("vm", "import", export)
	to.Must("vm", "start", "web")
	contains(t, to.Must("vm", "list"), "web", "running", "node1")
	to.Must("vm", "stop", "web")
	to.Must("vm", "export", "web", "--to", again)
	var was, is struct {
		VM     api.VM
		Images []struct{ Name, SHA256 string }
	}
	for dir, into := range map[string]any{export: &was, again: &is} {
		raw, err := os.ReadFile(filepath.Join(dir, "manifest.json"))
		if err == nil {
			err = json.Unmarshal(raw, into)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if !reflect.DeepEqual(was, is) || len(was.VM.Disks) != 1 {
		t.Errorf("exported from the other cluster the VM is\n%+v, it was\n%+v", is, was)
	}
}

// wantedStatus cuts the remark about its exit status off a command.
func wantedStatus(command string) (string, int) {
	const mark = "# exit status "
	before, after, ok := strings.Cut(command, mark)
	if !ok || len(after) != 1 {
		return command, 0
	}
	return strings.TrimSpace(before), int(after[0] - '0')
}
