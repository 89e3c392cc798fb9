package health_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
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
