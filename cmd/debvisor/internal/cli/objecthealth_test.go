//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestBothRegionsAndTheFileReportAPlanWithoutVMs(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	status := func(u *user) string {
		var row replicationRow
		decodeJSON(t, u.must("replication status shop -o json"), &row)
		return row.Status
	}
	east.must("vm create db --memory 128MiB --disk 16MiB")
	east.must("vm label db app=shop")
	file := writeIn(t, t.TempDir(), "shop.hcl", "recovery_plan \"shop\" {\n selector = { app = \"shop\" }\n to = [\"west\"]\n}")
	other := writeIn(t, t.TempDir(), "other.hcl", `firewall "other" {}`)
	east.must("apply -f " + file)
	east.must("apply -f " + other)
	east.must("replication sync shop")
	if status(east) != "ok" || status(west) != "ok" {
		t.Fatalf("after a sync, the owner is %s and the standby is %s", status(east), status(west))
	}

	east.must("vm label db app=other")
	if got := status(east); got != "error" {
		t.Errorf("without a VM, the owner is %s", got)
	}
	for args, want := range map[string]int{"plan -f " + file: 1, "apply -f " + file: 1, "apply -f " + other: 0} {
		var out outcome
		decodeJSON(t, east.must(args+" -o json"), &out)
		if len(out.Warnings) != want {
			t.Errorf("%s warns %q, want %d warnings", args, out.Warnings, want)
		}
	}
	east.refuses(map[string]string{"replication sync shop": "0 VMs"})
	west.eventually("the standby learns of it", func() bool { return status(west) == "error" })
}

func TestTheSnapshotsOfReplacedDisksAreNotReady(t *testing.T) {
	t.Parallel()
	u := withVault(t)
	u.must("vm snapshot create web old")
	u.says("vm snapshot list web", api.SnapshotReady)
	u.must("vm stop web")
	u.must("backup restore first --replace --yes")
	for _, args := range []string{"vm snapshot list web", "vm snapshot show web old"} {
		if out := u.must(args + " -o json").out; !strings.Contains(out, `"`+api.SnapshotFailed+`"`) {
			t.Errorf("%s: %s", args, out)
		}
	}
}
