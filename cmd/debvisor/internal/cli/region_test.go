//go:build linux

package cli

import (
	"maps"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/peering"
)

// pairedDevs returns the admins of two clusters, and the token that has paired them. East allows west what the flags say.
func pairedDevs(t *testing.T, flags string) (east, west *user, token string) {
	east, west = userOfDev(t, t.TempDir(), "--region", "east"), userOfDev(t, t.TempDir(), "--region", "west")
	var invitation peering.Invitation
	decodeJSON(t, east.must("region invite -o json "+flags), &invitation)
	west.says("region add --allow view --token-file "+writeIn(t, t.TempDir(), "token", invitation.Token+"\n"), "calls this region west")
	return east, west, invitation.Token
}

func (u *user) withKeyOfRole(role string) *user {
	var key api.ShownSecret
	decodeJSON(u.t, u.must("key create "+role+" -o json --role "+role), &key)
	other := &user{t: u.t, env: maps.Clone(u.env)}
	other.env["DEBVISOR_KEY"] = key.Key
	return other
}

func TestUsersOfAPeerGetNoMoreThanItIsAllowed(t *testing.T) {
	t.Parallel()
	east, west, token := pairedDevs(t, "--allow view,operate")
	const size = " --cpus 1 --memory 64MiB"
	east.must("tenant create shop")
	east.must("vm create till --tenant shop" + size)
	west.must("--region east vm create web" + size)
	west.must("--region west vm create home" + size)
	west.says("vm list --all-regions", "REGION", "east    web", "west    home")
	west.says("vm list --all-regions -o json", `"in_region": "east"`)
	east.says("history vm/web", "key:admin@west")
	west.eventually("the local journal has it", func() bool {
		return strings.Contains(west.must("audit list -o json").out, "sent to region east")
	})
	if strings.Contains(west.must("audit list -o json").out+east.must("audit list -o json").out, token) {
		t.Error("a journal has the token")
	}
	west.says("region health", "healthy", "view,operate")
	west.says("region stats east", "1/1")
	west.says("why region/east", "is a peer")

	for _, command := range []string{"key list", "key create k --role viewer", "tenant create t", "region invite", "region remove west -y",
		"region update west --allow witness", "node drain node1", "region health west", "audit list"} {
		if got := west.run(t, strings.Fields("--region east "+command)...); !strings.Contains(got.err, "may not") &&
			!strings.Contains(got.err, "does not forward requests") {
			t.Errorf("%s in the peer: %s%s", command, got.out, got.err)
		}
	}
	west.exits(statusForbidden, "--region east can-i reveal secret", "no")
	viewer := west.withKeyOfRole(api.RoleViewer)
	viewer.says("--region east vm list", "web")
	viewer.exits(statusForbidden, "--region east vm stop web", "viewer@west may not")
	west.withKeyOfRole(api.RoleOperator).exits(statusForbidden, "region invite", "only an admin")
	east.exits(statusForbidden, "--region west vm stop home", "admin@east may not")

	east.must("region update west --tenants default")
	if got := west.must("--region east vm list -A").out; strings.Contains(got, "till") || !strings.Contains(got, "web") {
		t.Errorf("with one tenant allowed:\n%s", got)
	}
	west.exits(statusNotFound, "--region east vm stop till --tenant shop", "does not exist")
	east.must("region remove west -y")
	west.says("vm list --all-regions", "region east is omitted", "home")
	west.exits(statusUsage, "--region east logout", "does not accept --region")
	west.exits(statusNotFound, "--region nowhere vm list", "does not exist")
}

func TestSyncCopiesWithoutReplacingOrLooping(t *testing.T) {
	t.Parallel()
	east, west, _ := pairedDevs(t, "--allow replicate")
	apply := func(u *user, text string) { u.must("apply -f " + writeIn(t, t.TempDir(), "objects.hcl", text)) }
	apply(east, `network "lan" { driver = "isolated" }
network "both" { driver = "isolated" }
network "wire" {
  driver = "bridge"
  bridge = "br0"
}
role "base" { inherits = ["viewer"] }
role "boss" { inherits = ["admin"] }
`)
	apply(east, `role "a-child" { inherits = ["base"] }`)
	apply(west, "network \"both\" {\n driver = \"isolated\"\n mtu = 1400\n}\n")
	west.must("image delete tiny -y")
	round := func(u *user, peer, kinds string) {
		u.must("region update " + peer + " --sync=" + kinds)
		u.eventually("a round has ended", func() bool { return strings.Contains(u.must("region health -o json "+peer).out, "synced_at") })
	}
	round(west, "east", "role,network,image")
	west.says("region health east", "network default/both not copied: this region has another", "network default/wire not copied",
		"role boss not copied")
	west.says("network show lan", api.LabelFromRegion+"=east")
	west.says("network show both -o json", "1400")
	west.must("role show a-child")
	west.says("vm create web --cpus 1 --memory 64MiB --image tiny", "running")

	west.must("region update east --allow replicate")
	east.must("network delete lan -y")
	round(east, "west", "network")
	east.exits(statusNotFound, "network show lan", "does not exist")
}
