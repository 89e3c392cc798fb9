package health

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/internal/service"
)

// QuorumSource is the node that answers.
type QuorumSource interface {
	// Outage returns the node's name, and its status if it has no leader.
	Outage(r service.Caller) (node string, status *api.ClusterStatus)
	// Guests asks the node's own agent.
	Guests() ([]api.QuorumGuest, error)
}

func showQuorum(r service.Request, _ *struct{}) error {
	source, ok := service.Backend[QuorumSource](r)
	if !ok {
		return r.Answer(api.Quorum{})
	}
	node, status := source.Outage(r)
	if status == nil {
		return r.Answer(api.Quorum{Node: node})
	}
	out := api.Quorum{Node: node, Lost: true, StateTime: status.StateTime}
	guests, err := source.Guests()
	if err != nil {
		out.GuestsError = "the hypervisor does not answer"
	}
	for _, guest := range guests {
		if r.Sees(api.KindVM, api.Key(guest.Tenant, guest.Name)) {
			out.Guests = append(out.Guests, guest)
		}
	}
	if r.Decide(authz.Read, authz.KindCluster, &api.Meta{}).Allowed && !r.TenantBound() {
		countVoters(&out, status.Members)
		out.Steps = stepsOut(out.Voters/2 + 1 - out.Reachable)
	}
	return r.Answer(out)
}

func countVoters(out *api.Quorum, members []api.Member) {
	for _, m := range members {
		if m.Silent {
			out.Missing = append(out.Missing, m)
		}
		if m.Voter {
			out.Voters++
		}
		if m.Voter && !m.Silent {
			out.Reachable++
		}
	}
}

// stepsOut follows docs/runbooks/majority-lost.md. needed is the number of voters that a quorum lacks.
func stepsOut(needed int) []api.QuorumStep {
	if needed <= 0 {
		return []api.QuorumStep{{Commands: []string{"journalctl -u debvisor -n 50"},
			Text: "Enough voters answer, so an election should end within seconds. If it does not, read the log on each voter."}}
	}
	voters := "1 more voter"
	if needed > 1 {
		voters = fmt.Sprintf("%d more voters", needed)
	}
	return []api.QuorumStep{
		{Text: "Bring " + voters + " back: check its network, start its agent, or power the host on if it is off. " +
			"The cluster then recovers automatically, and loses nothing.", Commands: []string{"systemctl start debvisor"}},
		{Text: "If the hosts are running, this node may be the one that is cut off: try the panel of another node. " +
			"If their addresses have changed, tell each host the new ones.", Commands: []string{"debvisor local set-address --help"}},
		{Text: "Until then, you can list, start and stop the VMs without HA on their own host.", Commands: []string{"debvisor local vm list"}},
		{Recovery: true, Text: "Find the survivor with the newest data. Run these commands on each one; they do not stop its guests. " +
			"Choose the highest term, and then the highest index.", Commands: []string{"systemctl kill debvisor", "debvisor recover --look"}},
		{Recovery: true, Text: "Make sure that the lost hosts never start with their old data, or two clusters would run the same VMs. " +
			"Unplug them. Stopping their agents is not enough."},
		{Recovery: true, Text: "Make the chosen node the only voter. Run these commands on that node alone.",
			Commands: []string{"debvisor recover --reason destroyed --yes", "systemctl start debvisor"}},
		{Recovery: true, Text: "Start the agent on the other survivors. The overview then shows the next steps for each lost node.",
			Commands: []string{"systemctl start debvisor"}},
	}
}
