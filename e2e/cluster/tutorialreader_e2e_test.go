//go:build e2e

package cluster_test

import (
	"crypto/sha512"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	tutorialWait     = 4 * time.Minute
	tutorialPowerCut = "**Pull the power plug of `node3`.**"
)

// tutorialReader follows docs/tutorial.md, and checks what the page promises.
type tutorialReader struct {
	t        *testing.T
	run      func(host int, line string) (output string)
	unread   string
	unseen   map[string]string // patterns of the promised output, by command
	token    string            // the last one printed
	messages sync.Map
}

func newTutorialReader(t *testing.T, run func(host int, line string) string) *tutorialReader {
	page := readFile(t, filepath.Join(harness.Root(t), "docs/tutorial.md"))
	return &tutorialReader{t: t, run: run, unread: page, unseen: map[string]string{
		"debvisor cluster status":              `(?s)(\nnode\d[^\n]* (leader|voter) .*){3}`,
		"debvisor node list --columns fencing": `(?s)(\nnode\d[^\n]*  watchdog.*){3}`,
		"debvisor vm list -o wide":             `web +running.* yes`,
		"debvisor backup status":               `web.* protected`,
		"debvisor vm list":                     `web +running +node[12]`,
		"debvisor alert list":                  `node-down`,
	}}
}

// tutorialConfig lets an agent use the server of serveImageAndChat.
func tutorialConfig(server string) string {
	host, _, _ := strings.Cut(server, ":")
	return fmt.Sprintf("image_mirror = %q\noutbound_http = true\noutbound_allow = [%q]\n", "http://"+server, host+"/32")
}

func (r *tutorialReader) serveImageAndChat(listener net.Listener, image string) {
	sum := sha512.Sum512([]byte(readFile(r.t, image)))
	serve := func(w http.ResponseWriter, request *http.Request) {
		switch filepath.Base(request.URL.Path) {
		case "chat":
			body, _ := io.ReadAll(request.Body)
			r.messages.Store(string(body), true)
		case "SHA512SUMS":
			_, _ = fmt.Fprintf(w, "%x  debian-13-generic-amd64.qcow2\n", sum)
		default:
			http.ServeFile(w, request, image)
		}
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	r.t.Cleanup(server.Close)
}

func (r *tutorialReader) awaitMessage(pattern string) {
	harness.Until(r.t, tutorialWait, "the chat gets "+pattern, func() (found bool, all string) {
		for message := range r.messages.Range {
			found = found || regexp.MustCompile(pattern).MatchString(message.(string))
			all += message.(string) + "\n"
		}
		return found, all
	})
}

// followUntil runs each block before a sentence, on the hosts that its first line names.
func (r *tutorialReader) followUntil(sentence string) {
	text, rest, found := strings.Cut(r.unread, sentence)
	if !found {
		r.t.Fatalf("the tutorial does not say: %s", sentence)
	}
	r.unread = rest
	for _, block := range regexp.MustCompile("(?s)```sh\n(.*?)\n(.*?)```").FindAllStringSubmatch(text, -1) {
		if !strings.HasPrefix(block[1], "# on node") {
			r.t.Fatalf("a block names no host: %s", block[1])
		}
		for host := range 3 {
			if !strings.Contains(block[1], fmt.Sprint("node", host+1)) {
				continue
			}
			for line := range strings.Lines(block[2]) {
				r.enter(host, strings.TrimSpace(line))
			}
		}
	}
}

// enter repeats a command until it shows what the page promises.
func (r *tutorialReader) enter(host int, line string) {
	harness.Until(r.t, tutorialWait, line+" shows "+r.unseen[line], func() (bool, string) {
		out := r.run(host, line)
		if printed := regexp.MustCompile(`debvisor1-[a-z2-7]+`).FindString(out); printed != "" {
			r.token = printed
		}
		shown := regexp.MustCompile(r.unseen[line]).MatchString(out)
		if !shown {
			harness.Pause(time.Second)
		}
		return shown, out
	})
	delete(r.unseen, line)
}

// followFailover continues after the power cut.
func (r *tutorialReader) followFailover() {
	r.followUntil("Switch `node3` on again.")
	r.awaitMessage("(?s)node-down.*node3")
	r.awaitMessage("running on node[12]: default/web")
}

// awaitRecovery finishes the page, once the power is back.
func (r *tutorialReader) awaitRecovery() {
	r.followUntil("## What is tested")
	r.awaitMessage("(?is)resolved.*node-down")
	for command := range r.unseen {
		r.t.Errorf("the tutorial does not run %s", command)
	}
}
