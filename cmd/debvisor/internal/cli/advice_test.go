//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestTheAdviceForALostDiskIsSafeAndDiscreet(t *testing.T) {
	u := withTwoDisks(t)
	u.must("vm stop db")
	u.lose("logs")
	before := u.volumeID("db-logs")
	lost := u.failing(api.EventVolumeLost)
	u.must(strings.TrimPrefix(lost.Next, "debvisor "))
	if u.volumeID("db-logs") != before || lost.Advice.Command != "debvisor vm recover db" {
		t.Fatalf("next must only plan, and the advice must repair: %+v", lost)
	}
	u.must("audit repair node1 --accept-loss --plan")

	shown := u.deniedProd(`"*"`, `"vm"`).failing(api.EventVolumeLost)
	if shown.Next != "debvisor why volume/db-logs" || shown.Advice.Command != "" || shown.Advice.Parts != nil {
		t.Errorf("the advice for the volume names its hidden VM: %+v", shown)
	}

	role := u.run(t, "role", "create", "no-db", "--inherits", "viewer", "--rule", "effect=deny verbs=* kinds=volume names=db*")
	if role.status != 0 {
		t.Fatalf("got %+v", role)
	}
	for reader, named := range map[*user]bool{u.user: true, u.withNewKey("bob --role no-db"): false} {
		c, err := reader.app().client()
		noError(t, err)
		metrics, err := c.MetricsText(t.Context())
		noError(t, err)
		if strings.Contains(string(metrics), "db-logs") != named {
			t.Errorf("the metrics name the volume: want %t", named)
		}
	}
}
