package risk

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// membersIn omits the members that a state has removed. For each voter among them, the leader promotes a healthy non-voter.
func membersIn(view *fsm.View, members []api.Member) (left []api.Member) {
	vacant := 0
	for _, m := range members {
		if fsm.Nodes.Get(view, m.Name) != nil {
			left = append(left, m)
		} else if m.Voter {
			vacant++
		}
	}
	for range vacant {
		if at := slices.IndexFunc(left, func(m api.Member) bool { return !m.Voter && m.Healthy }); at >= 0 {
			left[at].Voter = true
		}
	}
	return left
}
