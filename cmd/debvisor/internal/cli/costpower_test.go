//go:build linux

package cli

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/e2e/fakeboard"
)

func TestPowerIsUnknownThenEstimatedThenReadFromTheBMC(t *testing.T) {
	t.Parallel()
	u, dir, bmc := userOfDev(t, t.TempDir()), t.TempDir(), fakeboard.StartRedfish(t, fakeboard.NewMachine(nil))
	shows := func(args, text string) {
		u.eventually(args+" shows "+text, func() bool { return strings.Contains(u.must(args).out, text) })
	}
	u.says("cost power", "node1", "unknown", "declare a node_cost")
	u.must("apply --yes -f " + writeIn(t, dir, "cost.hcl", `node_cost "all" { watts = [90, 420] }`))
	shows("cost power", "estimate")
	shows("metric get node_power_watts", "node1")

	bmc.Draw(nil, 374)
	u.must("secret put bmc --file " + writeIn(t, dir, "password", fakeboard.Password))
	u.must("apply --yes -f " + writeIn(t, dir, "bmc.hcl", fmt.Sprintf(`
		cost_config "cluster" { bmc_power = true }
		board "node1" {
			driver      = "redfish"
			address     = %q
			user        = %q
			secret      = secret("bmc")
			fingerprint = %q
			manual      = true
		}`, bmc.At(), fakeboard.User, bmc.Fingerprint())))
	shows("cost power", "374 W")
}
