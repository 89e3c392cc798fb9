//go:build e2e

package cluster_test

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const tutorialServer = "10.77.0.254:8080" // the image mirror and the chat

// tutorial runs the tutorial on simulated hosts.
type tutorial struct {
	*supervised
	home     string
	exported []string
	reader   *tutorialReader
}

func TestTheTutorialLeadsFromEmptyHostsToAFailover(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		u := newTutorial(t)
		u.reader.followUntil(tutorialPowerCut)
		u.reader.awaitMessage("(?i)test")
		contains(t, u.Must("vm", "list"), "running", "node3")
		u.pull(2)
		u.reader.followFailover()
		u.restore(2)
		u.reader.awaitRecovery()
	})
}

func newTutorial(t *testing.T) *tutorial {
	hosts, key := makeHub(t, 3)
	u := &tutorial{supervised: &supervised{site: hosts, supervisors: make([]*harness.Process, 3)}, home: filepath.Dir(key)}
	u.reader = newTutorialReader(t, u.step)
	for i := range 3 {
		hosts.plug(i)
		u.add(i, nodeAddress(i))
		config := fmt.Sprintf("data_dir = %q\nrun_dir = %q\nhypervisor = \"sim\"\n", u.Nodes[i].DataDir(), u.runDir(i))
		u.save(u.Nodes[i].ConfigFile(), config+tutorialConfig(tutorialServer))
	}
	u.save(filepath.Join(u.home, "slack-url"), "http://"+tutorialServer+"/chat\n")
	u.save(filepath.Join(u.home, ".ssh", "config"), "")
	u.serveImageAndChat()
	return u
}

func (u *tutorial) save(name, text string) {
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		u.t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		u.t.Fatal(err)
	}
}

func (u *tutorial) serveImageAndChat() {
	file := filepath.Join(u.home, "image")
	if r := harness.RunProgram(u.t, nil, "qemu-img", "create", "-f", "qcow2", file, "16M"); r.Status != 0 {
		u.t.Fatal(r)
	}
	listener, err := net.Listen("tcp", tutorialServer)
	if err != nil {
		u.t.Fatal(err)
	}
	u.reader.serveImageAndChat(listener, file)
}

// step runs a line, or its stand-in if it would change the machine that runs the test.
func (u *tutorial) step(i int, line string) string {
	n := u.Nodes[i]
	line = strings.NewReplacer("/root/", u.home+"/", "/srv/", u.home+"/", "/var/lib/debvisor", n.DataDir(),
		"/etc/fstab", n.Dir+"/fstab", "10.0.0.", "10.77.0.").Replace(line)
	program, args, _ := strings.Cut(line, " ")
	switch {
	case program == "apt":
	case program == "mount":
		if i == 0 { // the hosts share their mounts
			harness.Tmpfs(u.t, args, 64*api.GiB)
		}
	case program == "export":
		u.exported = strings.Fields(args)
	case strings.HasPrefix(args, "init "), strings.HasPrefix(args, "join "):
		return u.createNode(i, line)
	case strings.HasPrefix(args, "vm migrate ") && strings.Contains(u.Must("vm", "list").Stdout, "node3"):
	case program == "debvisor", program == "mkdir", program == "echo", program == "[":
		return u.shell(i, line)
	default:
		u.t.Fatalf("no stand-in for: %s", line)
	}
	return ""
}

// createNode runs init or join, and starts the services, which those leave to the user of another configuration file.
func (u *tutorial) createNode(i int, line string) string {
	n := u.Nodes[i]
	out := u.shell(i, line+" --config "+n.ConfigFile()+" "+strings.Join(place(n), " "))
	u.ReadKey(filepath.Join(u.home, "admin.key"))
	u.startSupervisor(i)
	n.Start()
	n.Ready(tutorialWait)
	return out
}

func (u *tutorial) shell(i int, line string) string {
	script := `debvisor() { "$0" "$@"; }; cd; ` + strings.Replace(line, "TOKEN@", "$TOKEN@", 1)
	env := append([]string{"HOME=" + u.home, "TOKEN=" + u.reader.token}, u.exported...)
	r := harness.RunProgram(u.t, env, "ip", "netns", "exec", netns(i), "bash", "-euc", script, harness.Binary(u.t))
	if r.Status != 0 {
		u.t.Fatal(r)
	}
	return r.Stdout
}
