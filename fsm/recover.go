package fsm

import "github.com/debvisor/debvisor/api"

// ClusterRecover is the body of cluster.recover.
type ClusterRecover struct {
	Node   string `json:"node"` // that goes on alone
	Reason string `json:"reason,omitzero"`
}

// RecoverCluster is the first entry of a cluster that lost the majority of its
// voters for good: one node goes on, and the others vote again once they are back
// and have caught up. What they own stays theirs until they register again, or an
// operator confirms that their machines are off.
var RecoverCluster = effect("cluster.recover", func(tx *Tx, in ClusterRecover) *api.Error {
	alone := Nodes.Get(tx, in.Node)
	if alone == nil {
		return missing("node", api.KindNode, in.Node)
	}
	n := *alone
	if n.Recovered = api.CleanText(in.Reason, api.TextLengthMax); n.Recovered == "" {
		n.Recovered = "the majority of the voters was lost"
	}
	Nodes.put(tx, n)
	noteRewind(tx, tx.Time, false)
	if tx.ClusterVersion() >= VersionDiskRecords {
		prolongTrash(tx)
	}
	distrustPlans(tx)
	distrustLocalStandbys(tx)
	rewindFirmware(tx)
	rewindSANs(tx)
	jumpDNSSerials(tx)
	var others []api.Node
	for n := range Nodes.All(tx) {
		if n.Name != in.Node && (n.Voter || n.Lease == api.NodeLive) {
			others = append(others, *n)
		}
	}
	for _, n := range others {
		// Should the others be no more lost than this node, they go on renewing
		// among themselves, unheard. Fenced without losing anything, they are not
		// expired for it: their guests run here only once they register with this
		// cluster, or are confirmed to be off.
		n.Voter, n.Lease = false, api.NodeFenced
		Nodes.put(tx, n)
	}
	return nil
})
