package health

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

const causeChainMax = 8

// outageCodes are the conditions of an object that explain those of others, the most probable cause first.
var outageCodes = []string{api.EventQuorumLost, api.EventFailoverDisabled, api.EventNodeUnmanaged, api.EventNodeDown,
	api.EventWritesFailing, api.EventNodeUnhealthy, api.EventVMDown}

// causes finds the condition behind each caused_by, which names only an object.
type causes struct {
	byObject   map[string][]*api.Condition // that are not ok, worst first
	unreported map[string]*api.Condition   // the first unknown condition that a node causes for itself
	quorumLost *api.Condition
}

func causesOf(conditions []api.Condition) causes {
	known := causes{byObject: map[string][]*api.Condition{}, unreported: map[string]*api.Condition{}}
	for i := range conditions {
		c := &conditions[i]
		if c.State == api.ConditionOK {
			continue
		}
		object := c.Kind + "/" + c.Key()
		known.byObject[object] = append(known.byObject[object], c)
		if c.Kind == api.KindNode && c.CausedBy == object && lacksEvidence(c) && known.unreported[object] == nil {
			known.unreported[object] = c
		}
		if c.Code == api.EventQuorumLost && c.State == api.ConditionFailing && known.quorumLost == nil {
			known.quorumLost = c
		}
	}
	return known
}

// direct returns nil if no listed condition explains c. Without a quorum, the missing nodes and all that is unknown are one problem.
func (k causes) direct(c *api.Condition) *api.Condition {
	if c.State == api.ConditionOK || c == k.quorumLost {
		return nil
	}
	ofCluster := strings.HasPrefix(c.CausedBy, authz.KindCluster+"/")
	if k.quorumLost != nil && !c.NotSetUp && (c.State == api.ConditionUnknown || c.Code == api.EventNodeDown || ofCluster) {
		return k.quorumLost
	}
	kind, name, _ := strings.Cut(c.CausedBy, "/")
	candidates := slices.Concat(k.byObject[c.CausedBy], k.byObject[kind+"/"+c.Tenant+"/"+name])
	candidates = slices.DeleteFunc(candidates, func(cause *api.Condition) bool {
		milder := c.State == api.ConditionFailing && cause.State != api.ConditionFailing
		return cause.CausedBy == c.CausedBy || cause.NotSetUp != c.NotSetUp || milder
	})
	for _, cause := range candidates {
		if device := c.Labels["device"]; device != "" && cause.Code == c.Code && cause.Labels["device"] == device {
			return cause
		}
	}
	for _, code := range outageCodes {
		if at := slices.IndexFunc(candidates, func(cause *api.Condition) bool { return cause.Code == code }); at >= 0 {
			return candidates[at]
		}
	}
	if first := k.unreported[c.CausedBy]; first != nil && first != c && lacksEvidence(c) {
		return first // the node is only slow to report
	}
	if len(candidates) == 0 || kind == api.KindNode { // e.g. the expiring certificate of a node explains nothing
		return nil
	}
	return candidates[0]
}

func lacksEvidence(c *api.Condition) bool { return c.State == api.ConditionUnknown && !c.NotSetUp }

// chain lists the causes of a condition, the direct one first. In a cycle, each condition stands for itself.
func (k causes) chain(c *api.Condition) (chain []*api.Condition) {
	for range causeChainMax {
		c = k.direct(c)
		if c == nil {
			return chain
		}
		chain = append(chain, c)
	}
	return nil
}
