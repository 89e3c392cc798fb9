//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api/cost"
)

func TestSoftwareLicensesLimitPlacementAndAreReported(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--nodes", "2")
	u.must("apply -f " + writeIn(t, t.TempDir(), "license.hcl",
		"software_license \"db\" {\n vms = { app = \"db\" }\n metric = \"socket\"\n owned = 2\n}\n"))
	u.eventually("the nodes report their sockets", func() bool { return strings.Count(u.must("node list -o json").out, `"sockets": 2`) == 2 })
	u.must("vm create one --memory 64MiB --label app=db")
	u.must("vm create two --memory 64MiB --label app=db")
	u.refuses(map[string]string{"vm migrate one": "license", "software-license report --month 13": "month"})
	var report cost.SoftwareReport
	u.eventually("both VMs have run", func() bool {
		decodeJSON(t, u.must("software-license report -o json"), &report)
		return len(report.Licenses[0].Runs) == 2
	})
	if l := report.Licenses[0]; l.Now != 2 || l.Peak != 2 || l.Reachable != 4 || l.Runs[0].Node != l.Runs[1].Node {
		t.Errorf("got %+v", l)
	}
	u.says("software-license report", "REACHABLE", "default/two")
	u.says("software-license list", "app=db", "placement")
	u.must("software-license delete db")
	u.must("vm migrate one")
}
