//go:build e2e

package cluster_test

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/inventory/inventorytest"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

const probeCVE = "CVE-2026-0001"

// scannedCluster has a feed with one advisory, which gives score 8 to versions below 1.1 of a package.
type scannedCluster struct {
	*harness.Cluster
	t   *testing.T
	api *client.Client
}

func withFeed(t *testing.T, c *harness.Cluster, source string) *scannedCluster {
	s := &scannedCluster{Cluster: c, t: t, api: c.Client(time.Minute)}
	advisory := vulntest.Advisory{ID: "DSA-1-1", Ecosystem: "Debian:13", Package: source, Fixed: "1.1", Severity: "high",
		CVEs: []string{probeCVE}}
	c.Must("vuln", "feed", "import", s.file("all.zip", vulntest.Zip(time.Now(), advisory)), s.file("kev.json", vulntest.KEV(time.Now())))
	c.Must("tenant", "set", "default", "--scan-guests")
	return s
}

func (s *scannedCluster) file(name string, content []byte) string {
	path := filepath.Join(s.t.TempDir(), name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		s.t.Fatal(err)
	}
	return path
}

// reaches waits until an object has a state, and its findings can be read.
func (s *scannedCluster) reaches(state, kind, name string, timeout time.Duration) (report *api.VulnReport) {
	s.t.Helper()
	harness.Until(s.t, timeout, kind+" "+name+" is "+state, func() (bool, string) {
		var err error
		report, err = s.api.VulnReport(s.t.Context(), kind, "", name)
		return err == nil && report.State == state && report.Omitted == 0, fmt.Sprintf("%+v, %v", report, err)
	})
	return report
}

// holder waits until there are count inventory files with a prefix, and returns a node that has one and is not excluded.
func (s *scannedCluster) holder(prefix string, count int, excluded *harness.Node) (node *harness.Node) {
	s.t.Helper()
	harness.Until(s.t, time.Minute, "inventories on the expected nodes", func() (bool, string) {
		var found []string
		for _, n := range s.Nodes {
			files, _ := filepath.Glob(filepath.Join(n.DataDir(), "inventories", prefix+"*.json"))
			if len(files) > 0 {
				node = n
			}
			found = append(found, files...)
		}
		return len(found) == count && (excluded == nil || node != excluded), fmt.Sprint(found)
	})
	return node
}

func TestScoresFollowTheirVM(t *testing.T) {
	t.Parallel()
	s := withFeed(t, harness.Start(t, harness.Options{Nodes: 3}), "probe")
	s.Must("image", "create", "base", "--format", "raw", "--file", s.file("disk", inventorytest.Disk("debian:13", "probe 1.0")))
	s.Must("vm", "create", "old", "--memory", "64MiB", "--image", "base")
	s.reaches(api.VulnVulnerable, api.KindVM, "old", time.Minute)
	source := s.holder(api.KindVM, 1, nil)
	s.Must("vm", "migrate", "old", "--copy-storage")
	s.holder(api.KindVM, 1, source)

	s.Must("tenant", "set", "default", "--scan-guests=false")
	s.Must("vm", "stop", "old")
	s.Must("vm", "rename", "old", "web")
	s.Must("vm", "clone", "web", "copy", "--start")
	s.reaches(api.VulnVulnerable, api.KindVM, "web", time.Minute)
	s.reaches(api.VulnUnknown, api.KindVM, "copy", time.Minute)
	s.Must("vuln", "scan", "vm/copy")
	s.holder(api.KindVM, 2, nil)
	s.Must("vm", "delete", "copy", "--yes")
	s.holder(api.KindVM, 1, nil)

	s.Must("vm", "start", "web")
	s.Must("vm", "snapshot", "create", "web", "before")
	s.Must("vm", "snapshot", "revert", "web", "before", "--yes")
	s.holder(api.KindVM, 0, nil)
	s.reaches(api.VulnUnknown, api.KindVM, "web", time.Minute)
	s.Must("vm", "start", "web")
	s.Must("tenant", "set", "default", "--scan-guests")
	s.reaches(api.VulnVulnerable, api.KindVM, "web", time.Minute)
}

func TestADeadNodeHidesNoVulnerability(t *testing.T) {
	t.Parallel()
	s := withFeed(t, harness.Start(t, harness.Options{Nodes: 3}), "probe")
	s.Must("image", "create", "base", "--format", "raw", "--file", s.file("disk", inventorytest.Disk("debian:13", "probe 1.0")))
	for _, n := range s.Nodes {
		s.Must("vm", "create", "on-"+n.Name, "--memory", "64MiB", "--image", "base", "--node", n.Name)
		s.reaches(api.VulnVulnerable, api.KindVM, "on-"+n.Name, time.Minute)
	}
	s.reaches(api.VulnVulnerable, api.KindImage, "base", time.Minute)
	image, _, err := client.Resource[api.Image](s.api, api.KindImage).Get(t.Context(), api.DefaultTenant, "base", client.ReadOptions{})
	if err != nil {
		t.Fatal(err)
	}
	file := api.VulnSummaryName(api.KindImage, image.ID)
	dead := s.holder(file, 1, nil)
	dead.Kill()
	s.Leader(s.Others(dead)...)
	s.api = s.Client(time.Minute, s.Others(dead)...)

	list, err := s.api.Vulnerabilities(t.Context(), client.VulnListOptions{Kind: api.KindVM, CVE: probeCVE})
	if err != nil || len(list.Items) != 2 || len(list.Unknown) != 1 || !slices.Equal(list.Unreachable, []string{dead.Name}) {
		t.Errorf("got %+v, %v", list, err)
	}
	report, err := s.api.VulnReport(t.Context(), api.KindVM, "", "on-"+dead.Name)
	if err != nil || report.State != api.VulnVulnerable || len(report.Warnings) == 0 {
		t.Errorf("got %+v, %v", report, err)
	}
	s.reaches(api.VulnVulnerable, api.KindImage, "base", 3*time.Minute)

	dead.Start()
	dead.Ready(time.Minute)
	s.holder(file, 1, dead)
	s.reaches(api.VulnVulnerable, api.KindVM, "on-"+dead.Name, time.Minute)
}
