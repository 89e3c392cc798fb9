package health_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/power"
)

// unmanagedWorld has the VMs web, with HA, and plain, without it, on the unmanaged node2.
func unmanagedWorld(t *testing.T) *world {
	w := newWorld(t)
	withPeerLeases(w)
	w.startVM(api.VM{Meta: owned("plain")})
	absent(api.Absence{Unmanaged: true})(w)
	return w
}

func (w *world) expireWithConsent(node string) {
	expire := fsm.NodeExpire{Node: node, Epoch: w.epoch(node), Seq: w.leaseSeq(node)}
	var consents []fsm.Consent
	for _, id := range fsm.Nodes.Get(w.view(), node).PeerLease.Guarantors {
		consents = append(consents, fsm.Consent{By: id, Epoch: expire.Epoch, Seq: expire.Seq})
	}
	expire.Consents = &consents
	w.do(fsm.ExpireNode.Entry(expire))
}

func TestAHostThatWasOnAtItsFailoverNeedsItsAgent(t *testing.T) {
	t.Parallel()
	w := unmanagedWorld(t)
	confirmOff := fmt.Sprintf(`POST nodes/node2/confirm-off {"epoch":%d}`, w.epoch("node2"))
	w.wantNote(confirmOff, "refused while the host is on", true)
	w.expireWithConsent("node2")
	w.wantNote(confirmOff, "refused while the host is on", true)
	all := get[[]api.Condition](w, "/v1/conditions")
	for _, p := range []promise{
		{kind: api.KindNode, name: "node2", code: api.EventNodeDown},
		{kind: api.KindVM, name: "plain", code: api.EventVMDown},
	} {
		c := p.worstOf(all)
		startsAgent := strings.HasPrefix(c.Advice.Manual, "Start the agent") && c.Advice.Command == ""
		if c.State != api.ConditionFailing || !strings.Contains(c.Reason, "may still run") || !startsAgent {
			t.Errorf("%s is %+v", p.code, c)
		}
	}
	w.register("node2")
	if absence := fsm.Nodes.Get(w.view(), "node2").Absence; absence != nil {
		t.Errorf("after its agent returned, the node has the absence %+v", absence)
	}
	w.wantNote(fmt.Sprintf(`POST nodes/node2/confirm-off {"epoch":%d}`, w.epoch("node2")), "refused while the host is on", false)
}

const editSettings = "PATCH config/" + api.ConfigName + " "

// wantRisk checks what --fail-on-risk follows.
func (w *world) wantRisk(edit, kind string, want bool) {
	w.Helper()
	plan := w.planned("root", edit)
	weakensHA := func(r api.Risk) bool { return r.Kind == kind && r.Protection == api.RiskHA }
	if plan == nil || slices.ContainsFunc(plan.Risks, weakensHA) != want {
		w.Errorf("%s: want a risk for a %s: %t, got %+v", edit, kind, want, plan)
	}
}

func TestASettingThatFailsANodeOverIsARisk(t *testing.T) {
	t.Parallel()
	w := unmanagedWorld(t)
	want := func(body string, failsOver bool) {
		t.Helper()
		w.wantRisk(editSettings+body, api.KindNode, failsOver)
		w.wantNote(editSettings+body, "default/web is force stopped, and restarts on node1", failsOver)
	}
	const arm = `{"failover_off":""}`
	w.pass(10*time.Minute, time.Minute)
	want(fmt.Sprintf(`{"unmanaged_limit_ns":%d}`, 30*time.Minute), false)
	want(fmt.Sprintf(`{"unmanaged_limit_ns":%d}`, time.Minute), true)
	w.cli("cluster", "disarm", "work")
	want(arm, false)
	want(fmt.Sprintf(`{"unmanaged_limit_ns":%d}`, time.Minute), false)
	w.cli("cluster", "set", "--unmanaged-limit", "1m")
	want(arm, true)
	w.cli("cluster", "set", "--unmanaged-limit", "1h")
	absent(api.Absence{Unmanaged: true, Failover: api.FailoverNeedsAgent})(w)
	want(arm, true)
	if out := w.cli("cluster", "arm"); !strings.Contains(out, "is force stopped") {
		t.Errorf("cluster arm does not warn:\n%s", out)
	}
}

func TestTurningPeerLeasesOffIsARiskForVMsWithLeases(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withPeerLeases(w)
	const off = editSettings + `{"peer_leases":false}`
	w.wantRisk(off, api.KindConfig, true)
	if out := w.cli("cluster", "set", "--peer-leases=false", "--plan"); strings.Count(out, "without peer leases") != 1 {
		t.Errorf("the plan does not warn exactly once:\n%s", out)
	}
	w.wantRisk(`PATCH vms/web {"ha":"none"}`, api.KindConfig, false)
	w.editWeb(func(vm *api.VM) { vm.HA = api.HANone })
	w.wantRisk(off, api.KindConfig, false)
}

func TestAChangeOnAnUnmanagedNodeSaysThatItWaits(t *testing.T) {
	t.Parallel()
	const warning = "node node2 is unmanaged, so the"
	commands := []string{"vm migrate web", "vm restart web", "vm stop web", "vm delete web", "vm delete plain", "node drain node2"}
	for _, command := range commands {
		w := unmanagedWorld(t)
		for _, line := range []string{command + " --plan", command} {
			if out := w.cli(strings.Fields(line)...); strings.Count(out, warning) != 1 {
				t.Errorf("%s does not warn exactly once:\n%s", line, out)
			}
		}
	}
	w := unmanagedWorld(t)
	w.wantNote(`PATCH vms/web {"description":"shop"}`, warning, false)
	startAgent(w)
	w.wantNote("DELETE vms/web", warning, false)
}

func TestTheStatusOffersAFailoverOnlyAsTheAlternative(t *testing.T) {
	t.Parallel()
	out := strings.Join(strings.Fields(unmanagedWorld(t).cli("cluster", "status")), " ")
	start := strings.Index(out, "Start the agent")
	if start < 0 || strings.Index(out, "node failover node2") < start || strings.Contains(out, "Then run: debvisor node failover") {
		t.Errorf("cluster status says: %s", out)
	}
}

func TestWhyExplainsAnUnmanagedNodeInWords(t *testing.T) {
	t.Parallel()
	w := unmanagedWorld(t)
	absent(api.Absence{Unmanaged: true, Failover: api.FailoverNeedsAgent, Awaiting: []string{"node3"}})(w)
	out := w.cli("why", "node/node2") + fmt.Sprint(get[[]api.Condition](w, "/v1/conditions"))
	if !strings.Contains(out, "node/node2: node2 is unmanaged") || strings.Contains(out, "guarantor") {
		t.Errorf("why and health say:\n%s", out)
	}
}

func TestTheAdviceForASilentNodeNamesItsPortAndSparesItsHost(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withPeerLeases(w)
	advice := func(code string) string {
		return promise{kind: api.KindNode, name: "node2", code: code}.worstOf(get[[]api.Condition](w, "/v1/conditions")).Advice.Manual
	}
	_, port, _ := strings.Cut(fsm.Nodes.Get(w.view(), "node2").Address, ":")
	want := func(when, code string) {
		t.Helper()
		got := strings.ToLower(advice(code))
		if !strings.Contains(got, "tcp port "+port) || strings.Contains(got, "power on") || strings.Contains(got, "power it on") {
			t.Errorf("%s, the advice is %q", when, got)
		}
	}
	w.silent["node2"] = true
	want("before the leader knows that the host is on", api.EventNodeDown)
	absent(api.Absence{Unmanaged: true})(w)
	want("while the node is unmanaged", api.EventNodeUnmanaged)
	w.expireWithConsent("node2")
	want("after its failover", api.EventNodeDown)
}

func TestAClusterShutdownWaitsForGuestsWithoutTheirAgent(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withPeerLeases(w)
	w.call("root", http.MethodPost, "/v1/cluster/shutdown", `{"keep_hosts":true}`)
	want := func(when string, after time.Duration, guests int) {
		t.Helper()
		w.now = w.now.Add(after)
		w.reportPeerLease("node1", nil)
		steps := get[api.ShutdownStatus](w, "/v1/cluster/shutdown").Steps
		if got := power.StrandedGuests(w.view(), w.now); len(got) != guests || len(steps) != guests || guests > 0 && len(steps[0].VMs) != 1 {
			t.Errorf("%s, %d guests hold the hosts, and the steps are %+v", when, len(got), steps)
		}
	}
	want("while the node may be unmanaged", 5*time.Second, 1)
	absent(api.Absence{Unmanaged: true})(w)
	want("after the deadline", time.Hour, 1)
	absent(api.Absence{})(w)
	want("once its host is off", time.Second, 0)
}

func TestANodeThatHasJustGoneSilentIsNeitherDownNorWorking(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	withPeerLeases(w)
	web := func() string {
		return promise{kind: api.KindVM, name: "web", code: api.EventVMDown}.worstOf(get[[]api.Condition](w, "/v1/conditions")).State
	}
	w.silent["node2"] = true
	w.now = w.now.Add(5 * time.Second)
	w.reportPeerLease("node1", nil)
	if got := web(); got != api.ConditionUnknown {
		t.Errorf("before the guarantors have answered, vm_down is %s", got)
	}
	answer := w.request("root", http.MethodPost, "/v1/nodes/node2/failover", "{}")
	if text := answer.Body.String(); !strings.Contains(text, "try again") || strings.Contains(text, "drain") {
		t.Errorf("a failover is answered with %s", text)
	}
	absent(api.Absence{Awaiting: []string{"node3"}})(w)
	if got := web(); got != api.ConditionFailing {
		t.Errorf("once its host is not heard, vm_down is %s", got)
	}
}
