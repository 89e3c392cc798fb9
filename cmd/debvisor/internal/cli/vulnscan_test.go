//go:build linux

package cli

import (
	"slices"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/inventory/inventorytest"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln/vulntest"
)

func TestScansShowEachUserTheirOwnObjects(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	dir := t.TempDir()
	disk := writeIn(t, dir, "disk.raw", string(inventorytest.Disk("debian:13", "probe 1.0")))
	advisory := vulntest.Advisory{ID: "DSA-1-1", Ecosystem: "Debian:13", Package: "probe", Fixed: "1.1", Severity: "high",
		CVEs: []string{"CVE-2026-0001"}}
	u.must("tenant create shop")
	u.must("tenant set shop --scan-guests")
	u.must("image create base --shared --format raw --file " + disk)
	u.must("vm create web --tenant shop --memory 64MiB --image base")
	u.must("vm create idle --tenant shop --memory 64MiB --disk 8MiB --off")
	u.must("vm create hidden --memory 64MiB --image base")
	u.must("vuln feed import " + writeIn(t, dir, "all.zip", string(vulntest.Zip(time.Now(), advisory))) + " " +
		writeIn(t, dir, "kev.json", string(vulntest.KEV(time.Now()))))
	u.says("vuln scan vm/hidden -o json", `"score": 8`, `"fixed_version": "1.1"`)

	developer := u.withNewKey("developer --role developer --tenant-only shop")
	developer.says("vuln scan image/base --tenant shop -o json", `"score": 8`)
	developer.says("vuln sbom image/base --tenant shop", "pkg:deb/debian/probe@1.0")
	var list api.VulnList
	u.eventually("the automatic scan", func() bool {
		decodeJSON(t, developer.must("vuln list --cve cve-2026-0001 -o json"), &list)
		return len(list.Items) > 1
	})
	var got []string
	for _, s := range slices.Concat(list.Items, list.Unknown) {
		got = append(got, s.Tenant+"/"+s.Name+" "+s.State)
	}
	if want := []string{"shop/web vulnerable", "shop/base vulnerable", "shop/idle unknown"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	viewer := u.withNewKey("viewer --role viewer")
	for caller, commands := range map[*user]map[string]api.Code{
		viewer: {"scan vm/hidden": api.CodeForbidden, "scan node/node1": api.CodeForbidden, "scan image/base": api.CodeForbidden},
		developer: {"sbom vm/hidden --tenant default": api.CodeNotFound, "show node/node1": api.CodeForbidden,
			"list --tenant default": api.CodeNotFound},
		u: {"scan vm/idle --tenant shop": api.CodeConflict, "list --cve 2026-0001": api.CodeInvalid},
	} {
		for command, code := range commands {
			caller.exits(statusOf(api.Errorf(code, "refused")), "vuln "+command)
		}
	}
}
