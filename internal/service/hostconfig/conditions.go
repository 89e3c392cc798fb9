package hostconfig

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/redact"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeConfigs(r *service.Report) {
	for config := range fsm.HostConfigs.All(r.View) {
		JudgeRollout(r, &config.Meta, config, "host-config status")
	}
}

// findings are the first verdict of each sort among the nodes of a rollout.
type findings struct {
	failure, pending string
	silent           string // a node
	drift            []string
	drifted          []string // all such nodes
}

func summarize(verdicts []fsm.HostVerdict) (f findings) {
	for _, v := range verdicts {
		f.failure = cmp.Or(f.failure, v.Failure)
		f.pending = cmp.Or(f.pending, v.Pending)
		if v.Silent {
			f.silent = cmp.Or(f.silent, v.Node)
			continue
		}
		if len(v.Drift) > 0 {
			f.drifted = append(f.drifted, v.Node)
		}
		if len(f.drift) == 0 {
			f.drift = v.Drift
		}
	}
	return f
}

// JudgeRollout adds the conditions of a host configuration or network. command shows an object of that kind.
func JudgeRollout(r *service.Report, object *api.Meta, config *api.HostConfig, command string) {
	rollout := fsm.HostRollouts.Get(r.View, config.Name)
	verdicts := fsm.HostVerdicts(r.View, config, r.Now, r.Reachable)
	f := summarize(verdicts)

	c := r.Check(object, api.EventHostConfigFailed).Do("%s %s", command, object.Name)
	name := c.Kind + " " + c.Name
	switch {
	case len(verdicts) == 0:
		c.Fail("%s selects no node", name).Do("node list -o wide")
	case f.failure != "":
		c.Fail("%s: %s", name, redact.Reason(f.failure)) // viewers read the alert, but not the configuration
	case f.silent != "":
		c.Unreported(f.silent)
	case f.pending != "":
		c.Unknown("%s: %s", name, f.pending)
	case rollout.Target != rollout.Latest:
		c.OK("%s was rolled back by a user, so its nodes do not have version %d", name, rollout.Latest)
	default:
		c.OK("%s has version %d on all its nodes", name, rollout.Target)
	}

	c = r.Check(object, api.EventHostConfigDrifted).Do("%s %s", command, object.Name)
	switch {
	case len(f.drifted) > 0:
		c.Fail("%s has drifted on %s: %s", name, service.FirstOf(f.drifted), service.FirstOf(f.drift))
		if c.Kind == api.KindHostConfig {
			c.Reason += `; to undo that, apply it with drift = "repair"`
		}
	case f.silent != "":
		c.Unreported(f.silent)
	case f.pending != "":
		c.Unknown("%s is not checked for drift until its rollout ends", name)
	default:
		c.OK("no node reports drift from %s", name)
	}
}
