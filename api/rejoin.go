package api

// Advice for a machine whose node identity cannot be used any more. The data directory holds volumes,
// so no advice may ask to empty it.
const (
	// AdviceRejoin is for a node that is no member.
	AdviceRejoin = "run debvisor reset on that host, which keeps its volumes, and join again"
	// AdviceReplace is for a node that is still a member.
	AdviceReplace = "remove the node from the cluster, " + AdviceRejoin
)
