//go:build linux

package cli

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

const forwardedVM = `
vm "%[1]s" {
  cpus   = 1
  memory = "64MiB"
  nic { network = "inside" }
}
forward "www" {
  vm      = "%[1]s"
  address = "192.0.2.50"
  ports   = ["tcp/443"]
}
`

func TestForwards(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("network create inside --driver nat --subnet 10.83.0.0/24")
	file := writeIn(t, t.TempDir(), "web.hcl", fmt.Sprintf(forwardedVM, "web"))
	u.refuses(map[string]string{"apply -f " + file: "floating_ranges"})
	u.must("cluster set --floating-ranges 192.0.2.10-192.0.2.99,2001:db8::/120 --forward-ports 22,10000-19999 --api-address 192.0.2.10")
	u.must("apply -f " + file)
	u.must("forward create ssh --vm web --port tcp/10022:22 --from 198.51.100.7")
	u.must("forward create all --vm web --address 192.0.2.60")
	u.speaks(t, "forward list", "", "")
	u.speaks(t, "forward show", "www", "")
	u.speaks(t, "forward set", "www --port tcp/80 --plan", "changes")
	u.conditionIs(api.EventAPIAddressFailed, api.ConditionOK)
	u.conditionIs(api.EventForwardFailed, api.ConditionOK)
	u.refusesForwards()
	u.forwardsFollowTheID(file)

	u.must("tenant set default --quota-addresses 3")
	u.refuses(map[string]string{"forward create x --vm shop --address 192.0.2.51 --port tcp/80": "quota"})
	u.must("forward delete all --yes")
	u.must("forward create x --vm shop --address 192.0.2.60")
}

// conditionIs waits until the worst condition with that code has the state.
func (u *user) conditionIs(code, state string) {
	u.t.Helper()
	u.eventually(code+" is "+state, func() bool {
		var all []api.Condition
		decodeJSON(u.t, u.run(u.t, "health", "--all", "-o", "json"), &all)
		at := slices.IndexFunc(all, func(c api.Condition) bool { return c.Code == code })
		return at >= 0 && all[at].State == state
	})
}

func (u *user) refusesForwards() {
	const create = "forward create x --vm web "
	u.must("network create lan --bridge br0 --subnet 192.0.2.0/24 --range 192.0.2.50-192.0.2.51")
	u.must("vm create bridged --memory 64MiB --network lan")
	u.says("vm show bridged -o json", "192.0.2.51")
	u.refuses(map[string]string{
		create:                            "required",
		create + "--address 192.0.2.50":   "default/www",
		create + "--address 192.0.2.51":   "a VM",
		create + "--address 192.0.2.10":   "--api-address",
		create + "--address 192.0.2.100":  "--floating-ranges",
		create + "--address 192.0.2.61":   "all traffic",
		create + "--address 2001:DB8::50": "IPv6",
		create + "--address 127.0.0.1":    "unicast",
		create + "--port tcp/10020-10030": "default/ssh",
		create + "--port tcp/20000":       "--forward-ports",
		create + "--port tcp/22":          "hosts",
		create + "--port udp/10000-11023": "1024",
		create + "--port tcp/1-2:3":       "not valid",
		create + "--port 1-2/tcp,2":       "overlaps",

		"forward create x --port tcp/10001":              "required",
		"forward create x --vm none --port tcp/10001":    "none",
		"forward create x --vm bridged --port tcp/10001": "NAT",
		"forward set www --from 2001:db8::/32":           "IP version",
		"cluster set --floating-ranges 192.0.2.60":       "default/www",
		"cluster set --forward-ports 10000":              "default/ssh",
		"cluster set --api-address 10.83.0.2":            "NAT",
		"cluster set --forward-ports 9-1":                "9-1",
		"cluster set --api-address 192.0.2.50":           "default/www",
	})
	u.must("vm delete bridged --yes")
}

func (u *user) forwardLeadsTo(name, vm string) {
	u.t.Helper()
	var f api.Forward
	decodeJSON(u.t, u.must("forward show "+name+" -o json"), &f)
	if f.VM != vm || vm != "" && f.VMID != u.idOf("vm", vm) {
		u.t.Fatalf("got %+v, want vm %q", f, vm)
	}
}

func (u *user) forwardsFollowTheID(file string) {
	before := u.lastChange("forward/www")
	u.must("apply -f " + file)
	if u.lastChange("forward/www") != before {
		u.t.Error("an unchanged file changed the forward")
	}
	u.must("forward set www --port udp/53")
	u.must(fmt.Sprintf("revert forward/www --to %d --yes", before))
	u.says("why forward/www", "tcp/443 at 192.0.2.50")

	moved := strings.Join([]string{fmt.Sprintf(forwardedVM, "shop"), "moved {", "from = vm.web", "to = vm.shop", "}"}, "\n")
	file = writeIn(u.t, u.t.TempDir(), "web.hcl", moved)
	u.must("apply -f " + file)
	u.forwardLeadsTo("www", "shop")
	u.forwardLeadsTo("ssh", "shop")
	u.must("vm create web --memory 64MiB --network inside")
	u.must("forward set www --port udp/53")
	u.must(fmt.Sprintf("revert forward/www --to %d --yes", before))
	u.forwardLeadsTo("www", "shop")
	u.must("vm delete web --yes")

	u.says("vm delete shop --plan", "forward default/www", "forward default/ssh")
	u.must("vm delete shop --yes")
	u.conditionIs(api.EventForwardFailed, api.ConditionFailing)
	u.says("forward list", api.ConditionFailing)
	u.must("apply -f " + file) // a new VM gets only the forward that is saved again
	u.forwardLeadsTo("www", "shop")
	u.forwardLeadsTo("ssh", "")
	u.must("trash restore shop --as old")
	u.forwardLeadsTo("ssh", "old")
	u.conditionIs(api.EventForwardFailed, api.ConditionOK)
	u.must("vm delete old --yes")
}
