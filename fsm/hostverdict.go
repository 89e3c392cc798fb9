package fsm

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

const (
	rolloutStoppedBy = "the rollout was stopped by " // begins the stored reason of a rollback that a user asked for

	rolloutStuckAfter = api.HostWatchMax + time.Hour // without progress on any node
	rolloutPauseMax   = 24 * time.Hour
)

// HostVerdict says whether a node has what a host configuration or network declares.
type HostVerdict struct {
	Node    string
	Version uint64 // that it has; 0: none
	Failure string // why it does not get the declared version
	Pending string // without a failure: why it does not have its version yet
	Silent  bool   // it is not reporting, so its last report is no evidence
	Drift   []string
}

// HostVerdicts judges each node that a configuration selects. The version that a user has rolled back to counts as declared.
func HostVerdicts(r Reader, config *api.HostConfig, now time.Time, reporting func(node string) bool) (verdicts []HostVerdict) {
	rollout := HostRollouts.Get(r, config.Name)
	progress := rollout.ModifiedAt
	for s := range HostStates.Prefix(r, config.Name+".") {
		if s.ModifiedAt.After(progress) {
			progress = s.ModifiedAt
		}
		if s.Reason == hostUpdating && !rollout.Paused { // the update has its own time limits
			progress = now
		}
	}
	for n := range Nodes.All(r) {
		if !config.Selects(n) {
			continue
		}
		s := cmp.Or(HostStates.Get(r, config.Name+"."+n.Name), &api.HostState{Node: n.Name})
		v := HostVerdict{Node: n.Name, Version: s.Version, Silent: !reporting(n.Name), Drift: s.Drift}
		overdue := !v.Silent && s.State != "" && s.Reason != hostUnreachable && now.Sub(progress) > rolloutStuckAfter
		switch {
		case rollout.Reason != "" && !strings.HasPrefix(rollout.Reason, rolloutStoppedBy):
			v.Failure = "it was rolled back, because " + rollout.Reason
		case s.State == api.HostFailed:
			v.Failure = fmt.Sprintf("version %d failed on %s: %s", s.Wanted, n.Name, s.Reason)
		case s.State == api.HostSkipped && rollout.Target != 0:
			v.Failure = fmt.Sprintf("node %s is skipped: %s", n.Name, s.Reason)
		case s.Version == rollout.Target && !s.Busy() && !s.Rollback && (s.State != api.HostPending || rollout.Target == 0):
		case rollout.Paused && overdue && now.Sub(progress) > rolloutPauseMax:
			v.Failure = fmt.Sprintf("its rollout has been paused for more than a day, and node %s still waits", n.Name)
		case rollout.Paused:
			v.Pending = "its rollout is paused"
		case overdue:
			v.Failure = "its rollout has been stuck since " + progress.UTC().Format(time.RFC3339)
		default:
			v.Pending = fmt.Sprintf("its rollout has not finished on node %s", n.Name)
		}
		verdicts = append(verdicts, v)
	}
	return verdicts
}
