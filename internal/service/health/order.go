package health

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// urgentCodes come first within their severity: outages, and then data that is not safe.
var urgentCodes = []string{
	api.EventQuorumLost, api.EventNodeDown, api.EventNodeUnmanaged, api.EventWritesFailing, api.EventPoolUnavailable, api.EventVolumeLost,
	api.EventNodeUnhealthy, api.EventVMDown, api.EventVMsFailedOver,
	api.EventBackupAnomaly, api.EventDiskFailing, api.EventBackupFailed, api.EventStandbyFailing, api.EventBackupOverdue,
	api.EventRPOMissed, api.EventBackupStoreUnsafe, api.EventCopiesOnOneHost, api.EventHANotReady, api.EventReceiverFailed,
}

// seriousness is lowest for the most serious condition. Those that are not failing are all equal.
func seriousness(c *api.Condition) int {
	severities := []string{api.SeverityCritical, api.SeverityWarning, api.SeverityInfo}
	severity := len(severities)
	urgency := len(urgentCodes)
	if c.State == api.ConditionFailing {
		severity = slices.Index(severities, c.Severity)
		if at := slices.Index(urgentCodes, c.Code); at >= 0 {
			urgency = at
		}
	}
	return severity*(len(urgentCodes)+1) + urgency
}

func stateOrder(c *api.Condition) int {
	switch {
	case c.State == api.ConditionFailing:
		return 0
	case lacksEvidence(c):
		return 1
	case c.NotSetUp:
		return 2
	}
	return 3
}

// Arrange links each condition to its cause, and sorts by state. Within a state, causes come before their effects, and a cause is as
// serious as its worst effect.
func Arrange(conditions []api.Condition) []api.Condition {
	type entry struct {
		*api.Condition
		causes []*api.Condition
	}
	known := causesOf(conditions)
	entries := make([]entry, len(conditions))
	worst := map[*api.Condition]int{}
	for i := range conditions {
		c := &conditions[i]
		entries[i] = entry{c, known.chain(c)}
		worst[c] = seriousness(c)
	}
	for _, e := range entries {
		for _, cause := range e.causes {
			worst[cause] = min(worst[cause], seriousness(e.Condition))
		}
	}
	slices.SortStableFunc(entries, func(a, b entry) int {
		return cmp.Or(stateOrder(a.Condition)-stateOrder(b.Condition), len(a.causes)-len(b.causes), worst[a.Condition]-worst[b.Condition])
	})
	sorted := make([]api.Condition, len(entries))
	places := map[*api.Condition]int{}
	for i, e := range entries {
		sorted[i] = *e.Condition
		places[e.Condition] = i
		if len(e.causes) == 0 {
			continue
		}
		if place, earlier := places[e.causes[0]]; earlier {
			sorted[i].Cause = &place
		}
	}
	return sorted
}
