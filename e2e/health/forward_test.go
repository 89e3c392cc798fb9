package health_test

import (
	"math"
	"net/http"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const apiAddress = "192.0.2.10"

func (w *world) addForward() {
	config := *fsm.Configs.Get(w.view(), api.ConfigName)
	config.ForwardPorts = "20000-29999"
	config.APIAddress = apiAddress
	w.must(fsm.Configs.Put(&config))
	w.must(fsm.Networks.Put(&api.Network{Meta: owned("inside"), Driver: api.NetworkNAT, Subnets: []string{"10.80.0.0/24"}}))
	w.connectWeb(api.NIC{Network: "inside"})
	w.must(fsm.Forwards.Put(&api.Forward{Meta: owned("ssh"), VM: "web", Ports: []string{"tcp/20022:22"}}))
	w.repairForwarding()
}

func (w *world) connectWeb(nics ...api.NIC) {
	vm := *fsm.VMs.Get(w.view(), "default/web")
	vm.NICs = nics
	w.must(fsm.VMs.Put(&vm))
}

func (w *world) repairForwarding() {
	for name, host := range w.hosts {
		host.Forwarding = service.ForwardingReport{Index: math.MaxUint64}
		host.APIAddress = service.APIAddressReport{Address: apiAddress, Held: name == w.leader}
	}
}

func forwardPromises() []promise {
	repair := func(says string) remedy { return byHand(says, (*world).repairForwarding) }
	connect := func(w *world) { w.connectWeb(api.NIC{Network: "inside"}) }
	admit := func(ports string) func(*world) {
		return func(w *world) {
			w.must(fsm.Firewalls.Put(&api.Firewall{Meta: owned("p" + ports), Rules: []api.FirewallRule{
				{Direction: api.Ingress, Protocol: api.ProtocolTCP, Ports: []string{ports}},
				{Direction: api.Ingress, Protocol: api.ProtocolUDP},
				{Direction: api.Egress}}}))
			w.connectWeb(api.NIC{Network: "inside", Firewalls: []string{"p" + ports}})
		}
	}
	return []promise{
		{kind: api.KindForward, name: "ssh", code: api.EventForwardFailed, setUp: (*world).addForward, faults: []fault{
			{"no rules", func(w *world) { w.hosts["node2"].Forwarding.Problem = "nft is not installed" }, repair("nftables")},
			{"no relay", func(w *world) { w.hosts["node3"].Forwarding.Problems = map[string]string{"default/ssh": "port in use"} },
				repair("no other program")},
			{"link down", func(w *world) { w.connectWeb(api.NIC{Network: "inside", Link: api.LinkDown}) },
				byHand("link of that NIC to up", connect)},
			{"firewall", admit("20022"), byHand("ingress rule for tcp/22 ", admit("20-30"))},
			{"no interface", func(w *world) { w.connectWeb() }, byHand("a NIC on a NAT network", connect)},
		}},
		{kind: authz.KindCluster, name: "here", code: api.EventAPIAddressFailed, setUp: (*world).addForward, faults: []fault{
			{"on the leader", func(w *world) { w.hosts["node1"].APIAddress.Problem = "the interface is down" }, repair("Give node1")},
			{"on a voter", func(w *world) { w.hosts["node3"].APIAddress.Problem = "no interface is in the subnet" }, repair("Give node3")},
		}},
	}
}

func TestDeletingAForwardWarnsIfItsNodeIsUnreachable(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addForward()
	w.do(fsm.ExpireNode.Entry(fsm.NodeExpire{Node: "node2", Epoch: w.epoch("node2"), Seq: fsm.Leases.Get(w.view(), "node2").Seq}))
	plan := w.request("root", http.MethodDelete, "/v1/forwards/ssh?plan=true", "").Body.String()
	if !strings.Contains(plan, api.PlanWarning+"node node2") {
		t.Errorf("the plan does not warn: %s", plan)
	}
}
