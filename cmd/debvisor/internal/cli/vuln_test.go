//go:build linux

package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

func TestVulnMatchPrintsEachPackageAndAdvisoryOnce(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	feed := writeIn(t, dir, "all.zip", string(vulntest.Zip(time.Now(),
		vulntest.Advisory{ID: "DSA-1", Ecosystem: "Debian:99", Package: "openssl", Fixed: "2", CVEs: []string{"CVE-2026-1", "CVE-2026-2"}},
		vulntest.Advisory{ID: "DSA-0", Ecosystem: "Debian:8", Package: "openssl", Fixed: "2"})))
	match := func(system, packages string) outputOf {
		return runIn(t, nil, "vuln", "match", "--feed", feed, "--os", system, "--packages", writeIn(t, dir, "list", packages), "-o", "json")
	}
	var got []vulnMatch
	decodeJSON(t, match("debian:99", "libssl3:amd64 1 openssl\nlibssl3:i386 1 openssl\nopenssl 1"), &got)
	if len(got) != 2 || got[0].Package != "libssl3" || got[1].Advisory != "DSA-1" || len(got[1].CVEs) != 2 {
		t.Errorf("got %+v", got)
	}
	if out := match("debian:99", "openssl 2"); out.status != 0 || strings.TrimSpace(out.out) != "[]" {
		t.Errorf("a fixed package: got %+v", out)
	}
	for system, packages := range map[string]string{"debian:8": "openssl 2", "debian:98": "openssl 2", "arch:1": "openssl 2",
		"debian:99": ""} {
		if out := match(system, packages); out.status == 0 || strings.Contains(out.out, "[]") {
			t.Errorf("%s: got %+v, want an error", system, out)
		}
	}
}
