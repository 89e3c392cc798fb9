package httpd

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// hostConfig tells of the rollouts of a configuration, and of what its nodes did.
func (s *story) hostConfig(name string) error {
	if _, err := s.tell(api.KindHostRollout, name, s.hostRollout); err != nil {
		return err
	}
	nodes := fsm.HostStatesOf(s.view, name)
	for _, state := range nodes[:min(len(nodes), whyRecordsMax)] {
		if _, err := s.tell(api.KindHostState, state.Name, s.hostState); err != nil {
			return err
		}
	}
	return nil
}

func (s *story) hostRollout(r *api.Record, c *api.Change) {
	was, is := sides[api.HostRollout](c)
	switch {
	case len(c.After) == 0:
	case is.State == api.RolloutRunning && (was.State != is.State || was.Target != is.Target):
		s.add(r, "the rollout of version %d was started %s", is.Target, byText(r))
	case is.State == api.RolloutRollingBack && was.State != is.State:
		s.add(r, "the rollback began: %s", is.Reason)
	case is.State == api.RolloutComplete && was.State != is.State:
		s.add(r, "the rollout of version %d completed", is.Target)
	case is.State != was.State:
		s.add(r, "the rollback completed")
	case is.Paused && !was.Paused:
		s.add(r, "the rollout was paused %s", byText(r))
	case was.Paused && !is.Paused:
		s.add(r, "the rollout was resumed %s", byText(r))
	}
}

func (s *story) hostState(r *api.Record, c *api.Change) {
	was, is := sides[api.HostState](c)
	switch {
	case len(c.After) == 0:
	case len(is.Drift) > 0 && !slices.Equal(was.Drift, is.Drift):
		s.add(r, "%s has drifted: %s", is.Node, strings.Join(is.Drift, "; "))
	case is.State == was.State && is.Reason == was.Reason:
	case is.State == api.HostApplied && was.Begun():
		s.add(r, "%s has version %d%s", is.Node, is.Version, reasonText(is.Reason))
	case is.State == api.HostRolledBack:
		s.add(r, "%s was rolled back%s", is.Node, reasonText(is.Reason))
	case is.State == api.HostFailed:
		s.add(r, "version %d failed on %s%s", is.Wanted, is.Node, reasonText(is.Reason))
	case is.Reason != "":
		s.add(r, "%s is %s: %s", is.Node, is.State, is.Reason)
	}
}

func (s *story) presentHostConfig(name string) string {
	rollout, nodes := fsm.HostRollouts.Get(s.view, name), fsm.HostStatesOf(s.view, name)
	text := fmt.Sprintf("host_config %s is %s", name, rollout.Summary(nodes))
	if len(nodes) == 0 {
		text += "; no node has the labels that it selects"
	}
	if slices.ContainsFunc(nodes, func(n api.HostState) bool { return n.State == api.HostFailed && n.Wanted == rollout.Target }) {
		text += "; no further node gets this version until it is promoted or rolled back"
	}
	secrets := fsm.HostContentOf(s.view, name, rollout.Latest).Secrets
	for _, key := range slices.Sorted(maps.Keys(secrets)) {
		if secret := fsm.Secrets.Get(s.view, key); secret != nil && secret.Modified != secrets[key] {
			text += "; secret " + key + " has a new value, which promote rolls out"
		}
	}
	return text
}
