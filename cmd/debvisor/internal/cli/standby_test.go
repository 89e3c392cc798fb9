//go:build linux

package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
)

func TestAStandbyIsSetPromotedAndRemoved(t *testing.T) {
	t.Parallel()
	lines, _ := startDev(t, t.TempDir(), 2)
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	list := func() (all []api.StandbyStatus) {
		decodeJSON(t, u.must("standby list -o json"), &all)
		return all
	}
	u.must("vm create db --memory 64MiB --disk 1MiB --standby-wait 0s")
	u.must("vm set db --standby-rpo 1h")
	u.must("standby sync db")
	before := list()[0]
	if before.State != api.StandbyReady || before.Wait != 0 || before.MaxLoss != 5*time.Hour {
		t.Errorf("after a sync: %+v", before)
	}
	var drain api.Plan
	decodeJSON(t, u.must("node drain "+before.From+" --plan -o json"), &drain)
	if !hasNote(&drain, "standby_move") || hasNote(&drain, "local_disks") {
		t.Errorf("a drain onto the standby copies no whole disk: %q", drain.Notes)
	}
	fits(t, u.must("standby list db").out)
	fits(t, u.must("standby promote db --accept-loss --plan").out)
	u.refuses(map[string]string{
		"vm set db --standby-rpo 29s":             "--standby-rpo",
		"vm set db --standby-rpo 0":               "--standby-rpo",
		"vm set db --standby-node nowhere":        "--standby-node",
		"vm set db --no-standby --standby-rpo 1m": "--no-standby",
	})
	u.must("standby promote db --yes")
	if after := list()[0]; after.From != before.Node || after.Promoted.Loss != 0 {
		t.Errorf("after a promotion: %+v", after)
	}
	u.must("vm set db --no-standby")
	if left := list(); len(left) > 0 {
		t.Errorf("after the removal: %+v", left)
	}
}
