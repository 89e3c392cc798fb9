//go:build e2e || lab

package cluster_test

import (
	"crypto/sha512"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// mirrorDebian points the catalog of all nodes at a local server, which redirects to a mirror as Debian's does. It serves disk as
// debian-12 and debian-13, unless the returned flag is set.
func mirrorDebian(t *testing.T, c *harness.Cluster, disk []byte) (down *atomic.Bool) {
	t.Helper()
	down = &atomic.Bool{}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case down.Load():
			w.WriteHeader(http.StatusServiceUnavailable)
		case path.Base(r.URL.Path) == "SHA512SUMS":
			_, _ = fmt.Fprintf(w, "%[1]x  debian-12-generic-amd64.qcow2\n%[1]x  debian-13-generic-amd64.qcow2\n", sha512.Sum512(disk))
		case strings.HasPrefix(r.URL.Path, "/cloud.debian.org/"):
			http.Redirect(w, r, "/nearby/file", http.StatusFound)
		default:
			w.Header().Set("Content-Length", fmt.Sprint(len(disk)))
			_, _ = w.Write(disk)
		}
	}))
	t.Cleanup(s.Close)
	for _, n := range c.Nodes {
		n.Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.1/32\"]\noutbound_http = true\nimage_mirror = %q\n", s.URL))
	}
	if r := c.Must("image", "catalog", "-o", "json"); strings.Contains(r.Stdout, "https://") {
		t.Fatalf("the catalog does not use the mirror:\n%v", r)
	}
	return down
}
