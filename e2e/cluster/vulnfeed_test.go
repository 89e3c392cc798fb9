//go:build e2e

package cluster_test

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

// feedMirror serves feeds to a cluster.
type feedMirror struct {
	*harness.Cluster
	t        *testing.T
	handlers sync.Map // by path
}

func feedArchive(ecosystem, ids string) []byte {
	var all []vulntest.Advisory
	for _, id := range ids {
		all = append(all, vulntest.Advisory{ID: string(id), Ecosystem: ecosystem, Package: "zlib", Fixed: "2"})
	}
	return vulntest.Zip(time.Now(), all...)
}

func (m *feedMirror) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	handler, _ := m.handlers.LoadOrStore(r.URL.Path, http.NotFound)
	handler.(func(http.ResponseWriter, *http.Request))(w, r)
}

func (m *feedMirror) serve(path string, content []byte) {
	m.handlers.Store(path, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(content) })
}

// awaitFeed waits for the sizes of the sources in the order of their names, and for the only image of the feed to be on every node.
func (m *feedMirror) awaitFeed(sizes ...int) {
	m.t.Helper()
	harness.Until(m.t, harness.ReadyTimeout, "the feed is stored", func() (bool, string) {
		out := m.Run("vuln", "feed", "status", "-o", "json").Stdout
		var status api.VulnFeedStatus
		ok := json.Unmarshal([]byte(out), &status) == nil && status.Task == "" &&
			slices.EqualFunc(status.Feed.Sources, sizes, func(s api.VulnFeedSource, size int) bool { return s.Advisories == size })
		images := m.Run("image", "list", "-l", "vuln-feed=true").Stdout
		for _, n := range m.Nodes {
			ok = ok && (!n.Alive() || strings.Contains(images, n.Name))
		}
		return ok && strings.Count(images, "vuln-feed-") == 1, out + images
	})
}

func TestTheFeedSurvivesBadDownloadsAndTheLossOfTheLeader(t *testing.T) {
	t.Parallel()
	const debian, rocky = "/Debian/all.zip", "/Rocky Linux/all.zip"
	m := &feedMirror{t: t}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.Cluster = harness.Start(t, harness.Options{})
	m.serve("/kev", vulntest.KEV(time.Now()))
	m.serve(debian, feedArchive("Debian:13", "ABCD"))
	m.serve(rocky, feedArchive("Rocky Linux:9", "AB"))
	m.Must("vuln", "config", "set", "--osv-url", server.URL, "--kev-url", server.URL+"/kev", "--distributions", "debian,rocky")
	t.Log(m.Wants(1, "vuln", "feed", "update").Stderr) // the mirror is not allowed yet
	for _, n := range m.Nodes {
		n.Configure("outbound_allow = [\"127.0.0.1/32\"]\noutbound_http = true\n")
	}
	m.Must("vuln", "config", "set", "--auto-update")
	m.awaitFeed(4, 1, 2)

	m.serve(rocky, feedArchive("Rocky Linux:9", "ABC"))
	m.handlers.Store(debian, func(w http.ResponseWriter, _ *http.Request) { w.Header().Set("Content-Length", "99000000000") })
	t.Log(m.Wants(1, "vuln", "feed", "update").Stderr)
	for _, bad := range [][]byte{[]byte("<html>"), feedArchive("Alpine:v3.22", "ABCD"), feedArchive("Debian:13", "A")} {
		m.serve(debian, bad)
		t.Log(m.Wants(1, "vuln", "feed", "update").Stderr)
		m.awaitFeed(4, 1, 3)
	}
	m.Must("vuln", "feed", "update", "--force")
	m.awaitFeed(1, 1, 3)

	file := filepath.Join(t.TempDir(), "all.zip")
	if err := os.WriteFile(file, feedArchive("AlmaLinux:9", "ABCDE"), 0o600); err != nil {
		t.Fatal(err)
	}
	m.Must("vuln", "feed", "import", file)
	m.awaitFeed(5, 1, 1, 3)

	var downloading atomic.Bool
	m.handlers.Store(debian, func(_ http.ResponseWriter, r *http.Request) {
		m.serve(debian, feedArchive("Debian:13", "ABCDEF"))
		downloading.Store(true)
		<-r.Context().Done()
	})
	m.Must("vuln", "feed", "update", "--no-wait")
	harness.Until(t, harness.ReadyTimeout, "the download has started", func() (bool, string) { return downloading.Load(), "" })
	m.Leader().Kill()
	m.awaitFeed(5, 6, 1, 3)
}

func TestAWitnessThatLeadsStoresTheFeedOnAHost(t *testing.T) {
	t.Parallel()
	m := &feedMirror{t: t}
	server := httptest.NewServer(m)
	t.Cleanup(server.Close)
	m.serve("/kev", vulntest.KEV(time.Now()))
	m.serve("/Debian/all.zip", feedArchive("Debian:13", "AB"))
	c := harness.Start(t, harness.Options{Nodes: 2})
	witness := c.Add("witness", harness.FreeAddress(t))
	c.Must(append([]string{"join", token(t, c) + "@" + c.Nodes[0].Address}, place(witness)...)...)
	witness.Append("outbound_allow = [\"127.0.0.1/32\"]\noutbound_http = true\n")
	witness.Start("--witness")
	witness.Ready(harness.ReadyTimeout)
	c.Must("vuln", "config", "set", "--osv-url", server.URL, "--kev-url", server.URL+"/kev", "--distributions", "debian")
	harness.Until(t, harness.ReadyTimeout, "the witness leads", func() (bool, string) {
		leader := c.Leader()
		if leader != witness {
			leader.Kill()
			harness.Pause(time.Second)
			leader.Start()
			leader.Ready(harness.ReadyTimeout)
		}
		return leader == witness, leader.Name
	})
	c.Must("vuln", "feed", "update")
	contains(t, c.Must("vuln", "feed", "update"), "debian", "kev")
}
