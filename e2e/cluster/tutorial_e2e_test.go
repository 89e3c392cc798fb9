//go:build e2e

package cluster_test

import (
	"bytes"
	"crypto/sha512"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	tutorialServer = "10.77.0.254:8080" // the image mirror and the chat
	tutorialWait   = 4 * time.Minute
)

// tutorial is a reader of docs/tutorial.md.
type tutorial struct {
	*supervised
	home     string
	exported []string
	token    string // the last one printed
	messages sync.Map
	unseen   map[string]string // patterns of the promised output, by command
}

func TestTheTutorialLeadsFromEmptyHostsToAFailover(t *testing.T) {
	t.Parallel()
	harness.Isolated(t, func(t *testing.T) {
		page := readFile(t, filepath.Join(harness.Root(t), "docs/tutorial.md"))
		before, after, found := strings.Cut(page, "**Pull the power plug of `node3`.**")
		if !found {
			t.Fatal("the tutorial cuts no power")
		}
		u := newTutorial(t)
		u.follow(before)
		u.awaitMessage("(?i)test")
		contains(t, u.Must("vm", "list"), "running", "node3")
		u.pull(2)
		u.follow(after)
		u.awaitMessage("(?s)node-down.*node3")
		u.awaitMessage("running on node[12]: default/web")
		u.restore(2)
		u.awaitMessage("(?is)resolved.*node-down")
		for command := range u.unseen {
			t.Errorf("the tutorial does not run %s", command)
		}
	})
}

func newTutorial(t *testing.T) *tutorial {
	hosts, key := makeHub(t, 3)
	u := &tutorial{supervised: &supervised{site: hosts, supervisors: make([]*harness.Process, 3)}, home: filepath.Dir(key)}
	u.unseen = map[string]string{
		"debvisor cluster status":              `(?s)(\nnode\d[^\n]* (leader|voter) .*){3}`,
		"debvisor node list --columns fencing": `(?s)(\nnode\d[^\n]*  watchdog.*){3}`,
		"debvisor vm list -o wide":             `web +running.* yes`,
		"debvisor backup status":               `web.* protected`,
		"debvisor vm list":                     `web +running +node[12]`,
		"debvisor alert list":                  `node-down`,
	}
	for i := range 3 {
		hosts.plug(i)
		u.add(i, nodeAddress(i))
		config := fmt.Sprintf("data_dir = %q\nrun_dir = %q\nhypervisor = \"sim\"\nimage_mirror = %q\n"+
			"outbound_http = true\noutbound_allow = [\"10.77.0.254/32\"]\n", u.Nodes[i].DataDir(), u.runDir(i), "http://"+tutorialServer)
		u.save(u.Nodes[i].ConfigFile(), config)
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
	image := []byte(readFile(u.t, file))
	listener, err := net.Listen("tcp", tutorialServer)
	if err != nil {
		u.t.Fatal(err)
	}
	serve := func(w http.ResponseWriter, r *http.Request) {
		switch filepath.Base(r.URL.Path) {
		case "chat":
			body, _ := io.ReadAll(r.Body)
			u.messages.Store(string(body), true)
		case "SHA512SUMS":
			_, _ = fmt.Fprintf(w, "%x  debian-13-generic-amd64.qcow2\n", sha512.Sum512(image))
		default:
			http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(image))
		}
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	u.t.Cleanup(server.Close)
}

func (u *tutorial) awaitMessage(pattern string) {
	harness.Until(u.t, tutorialWait, "the chat gets "+pattern, func() (found bool, all string) {
		for message := range u.messages.Range {
			found = found || regexp.MustCompile(pattern).MatchString(message.(string))
			all += message.(string) + "\n"
		}
		return found, all
	})
}

// follow runs each block on the hosts that its first line names.
func (u *tutorial) follow(text string) {
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)\n(.*?)```").FindAllStringSubmatch(text, -1) {
		if !strings.HasPrefix(block[1], "# on node") {
			u.t.Fatalf("a block names no host: %s", block[1])
		}
		for i, n := range u.Nodes {
			if !strings.Contains(block[1], n.Name) {
				continue
			}
			for line := range strings.Lines(block[2]) {
				u.step(i, strings.TrimSpace(line))
			}
		}
	}
}

// step runs a line, or its stand-in if it would change the machine that runs the test.
func (u *tutorial) step(i int, line string) {
	n := u.Nodes[i]
	line = strings.NewReplacer("/root/", u.home+"/", "/srv/", u.home+"/", "/var/lib/debvisor", n.DataDir(), "/etc/debvisor", n.Dir,
		"/etc/fstab", n.Dir+"/fstab", "10.0.0.", "10.77.0.",
		`watchdog { device = "/dev/watchdog0" }`, `sim { watchdog = "10s" }`).Replace(line)
	program, args, _ := strings.Cut(line, " ")
	switch {
	case program == "apt":
	case program == "mount":
		if i == 0 { // the hosts share their mounts
			harness.Tmpfs(u.t, args, 64*api.GiB)
		}
	case line == "systemctl enable --now debvisor-supervisor debvisor":
		u.ReadKey(filepath.Join(u.home, "admin.key"))
		u.startSupervisor(i)
		n.Start()
		n.Ready(tutorialWait)
	case program == "export":
		u.exported = strings.Fields(args)
	case strings.HasPrefix(args, "init "), strings.HasPrefix(args, "join "):
		u.shell(i, line+" "+strings.Join(place(n), " "))
	case strings.HasPrefix(args, "vm migrate ") && strings.Contains(u.Must("vm", "list").Stdout, "node3"):
	case program == "debvisor", program == "mkdir", program == "echo", program == "[":
		harness.Until(u.t, tutorialWait, line+" shows "+u.unseen[line], func() (bool, string) {
			out := u.shell(i, line)
			return regexp.MustCompile(u.unseen[line]).MatchString(out), out
		})
		delete(u.unseen, line)
	default:
		u.t.Fatalf("no stand-in for: %s", line)
	}
}

func (u *tutorial) shell(i int, line string) string {
	script := `debvisor() { "$0" "$@"; }; cd; ` + strings.Replace(line, "TOKEN@", "$TOKEN@", 1)
	env := append([]string{"HOME=" + u.home, "TOKEN=" + u.token}, u.exported...)
	r := harness.RunProgram(u.t, env, "ip", "netns", "exec", netns(i), "bash", "-euc", script, harness.Binary(u.t))
	if r.Status != 0 {
		u.t.Fatal(r)
	}
	if printed := regexp.MustCompile(`debvisor1-[a-z2-7]+`).FindString(r.Stdout); printed != "" {
		u.token = printed
	}
	return r.Stdout
}
