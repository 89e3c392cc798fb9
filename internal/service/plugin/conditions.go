package plugin

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

func judgePlugins(r *service.Report) {
	for p := range fsm.Plugins.All(r.View) {
		states := fsm.PluginStatus(r.View, p)
		if p.Enabled && len(states) == 0 {
			r.Check(&p.Meta, api.EventPluginFailed).Fail("plugin %s is enabled, but selects no node", p.Name).
				Manually("Correct its selector, or the labels of the nodes.")
		}
		for _, s := range states {
			c := r.Check(&p.Meta, api.EventPluginFailed).With("node", s.Node)
			switch {
			case !r.Reachable(s.Node):
				c.Unreported(s.Node)
			case s.State == api.PluginFailed:
				c.Fail("plugin %s failed on %s%s", p.Name, s.Node, service.ReasonText(s.Reason))
				c.Manually("Correct the plugin's file or settings on %s.", s.Node)
				c.Repair(cmdline.ReloadPlugin(p.Name))
			case s.State != api.PluginIdle && s.State != api.PluginRunning:
				c.Unknown("plugin %s is %s on %s", p.Name, s.State, s.Node)
			case s.Reason != "":
				c.Fail("plugin %s has a problem on %s: %s", p.Name, s.Node, s.Reason)
				c.Manually("Correct the plugin's file or settings on %s.", s.Node)
				c.Repair(cmdline.ReloadPlugin(p.Name))
			default:
				c.OK("plugin %s is %s on %s", p.Name, s.State, s.Node)
			}
		}
	}
}
