package hostconfig

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/redact"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeConfigs(r *service.Report) {
	for config := range fsm.HostConfigs.All(r.View) {
		JudgeRollout(r, &config.Meta, config, cmdline.New("host-config status %s", config.Name))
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

// JudgeRollout adds the conditions of a host configuration or network. show is the command that shows it.
func JudgeRollout(r *service.Report, object *api.Meta, config *api.HostConfig, show cmdline.Command) {
	rollout := fsm.HostRollouts.Get(r.View, config.Name)
	verdicts := fsm.HostVerdicts(r.View, config, r.Now, r.Reachable)
	f := summarize(verdicts)

	c := r.Check(object, api.EventHostConfigFailed).Inspect(show)
	name := c.Kind + " " + c.Name
	switch {
	case len(verdicts) == 0:
		c.Fail("%s selects no node", name).See("node list -o wide")
		c.Manually("Correct its selector, or the labels of the nodes.")
	case f.failure != "":
		c.Fail("%s: %s", name, redact.Reason(f.failure)) // viewers read the alert, but not the configuration
		adviseRollout(r, c, rollout)
	case f.silent != "":
		c.Unreported(f.silent)
	case f.pending != "":
		c.Unknown("%s: %s", name, f.pending)
	case rollout.Target != rollout.Latest:
		c.OK("%s was rolled back by a user, so its nodes do not have version %d", name, rollout.Latest)
	default:
		c.OK("%s has version %d on all its nodes", name, rollout.Target)
	}

	c = r.Check(object, api.EventHostConfigDrifted).Inspect(show)
	switch {
	case len(f.drifted) > 0:
		c.Fail("%s has drifted on %s: %s", name, service.FirstOf(f.drifted), service.FirstOf(f.drift))
		adviseDrift(c, config)
	case f.silent != "":
		c.Unreported(f.silent)
	case f.pending != "":
		c.Unknown("%s is not checked for drift until its rollout ends", name)
	default:
		c.OK("no node reports drift from %s", name)
	}
}

func adviseRollout(r *service.Report, c *service.Condition, rollout *api.HostRollout) {
	failed := rollout.Reason != "" && rollout.Target != rollout.Latest
	for s := range fsm.HostStates.Prefix(r.View, rollout.Name+".") {
		failed = failed || s.State == api.HostFailed
	}
	switch {
	case !failed && !rollout.Paused:
		c.Manually("Repair the node that is stuck or skipped. The rollout then continues.")
	case c.Kind == api.KindHostNetwork:
		c.Manually("Fix the cause on the host, or correct the declared network.").Do("host-network retry %s", c.Name)
	case failed:
		c.Manually("Fix the cause on the host, or correct the configuration.").Repair(cmdline.PromoteHostConfig(c.Name))
	default:
		c.Manually("Decide whether the remaining nodes should get this version. If not, roll it back.").
			Repair(cmdline.PromoteHostConfig(c.Name))
	}
}

func adviseDrift(c *service.Condition, config *api.HostConfig) {
	c.Manually("Declare the host's changes that you want to keep, because the repair overwrites them.")
	switch {
	case c.Kind == api.KindHostNetwork:
		c.Do("host-network retry %s", c.Name)
	case config.Drift == api.DriftRepair:
		c.Manually("Stop the program that keeps changing the host, or that blocks the repair.").See("host-config drift %s", c.Name)
	default:
		c.Do("host-config set %s --drift repair", c.Name)
	}
}
