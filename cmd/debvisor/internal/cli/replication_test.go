//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// eastAndWest are two clusters that allow each other everything.
func eastAndWest(t *testing.T) (east, west *user) {
	east, west = userOfDev(t, t.TempDir(), "--region", "east"), userOfDev(t, t.TempDir(), "--region", "west")
	var invite struct{ Token string }
	decodeJSON(t, east.must("region invite --allow view,replicate,operate -o json"), &invite)
	west.must("region add --allow view,replicate,operate --token " + invite.Token)
	return east, west
}

func TestPlansAreCheckedAndDeclared(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("network create prod --driver isolated")
	east.must("vm create db --memory 128MiB --disk 16MiB")
	east.must("vm create web --memory 128MiB --network prod")
	east.refuses(map[string]string{
		"vm replicate web":                       "--to is required",
		"vm replicate web --to east":             "replication loop",
		"vm replicate web --to west":             "prod",
		"vm replicate db --to west --rpo 5s":     "1m",
		"replication setup shop --to west":       "--vms or --selector",
		"vm replicate db --to west --subnet a=b": "NET:CIDR=CIDR",
		"replication status shop":                "does not exist",
	})
	west.must("network create dr --driver isolated")
	east.says("replication setup shop --vms db,web --to west --network prod=dr --plan", "+ recovery_plan", "1 to create")

	dir := t.TempDir()
	file := writeIn(t, dir, "shop.hcl", blocksOf(t, "../../../../docs/guide/disaster-recovery.md")[0])
	east.must("apply --yes --set shop -f " + file)
	east.says("plan --set shop -f "+file, "1 unchanged")
	east.must("replication setup shop --rpo 2m --test-every 0")
	east.exits(statusConflict, "replication create shop --vms db --to west")
	east.comparesNotes(api.KindRecoveryPlan, "replication set shop --keep 5", "")
	east.says("replication show shop", `"2m"`, "= 5")
	east.must("replication sync shop")
	east.says("replication status shop", "owner", "2m", "not armed", "db, web")
	west.says("replication status", "shop", "standby", "east")
	west.says("why vm/db", "is a standby here")
	east.refuses(map[string]string{"vm replicate db --to west": "replication loop"})
	west.refuses(map[string]string{"vm replicate db --to east": "replication loop", "backup create db": "has no backup store"})
	west.says("plan --set shop --prune -f "+writeIn(t, dir, "other.hcl", `firewall "other" {}`), "0 to delete")
	if status := west.must("backup status").out; strings.Contains(status, "db") {
		t.Errorf("a standby is listed as a VM:\n%s", status)
	}
	east.says("region invite --allow view,replicate,operate", "TOKEN --allow view,replicate,operate")
	east.says("replication delete shop --yes", "recovery plan shop deleted")
	west.says("backup list", "from-east", "shop")
}
