package fsm

import (
	"slices"

	"github.com/debvisor/debvisor/api"
)

// The tables of plugins.
var (
	// Plugins is the table of api.Plugin.
	Plugins = table[api.Plugin](api.KindPlugin, refers("settings", api.KindSecret, (*api.Plugin).Secrets))
	// PluginStates has at most one row for each plugin and node.
	PluginStates = table[api.PluginState](api.KindPluginState)
)

func pluginService() service {
	return service{tables: []anyTable{Plugins, PluginStates}, transitions: []erasable{ReloadPlugin, ReportPlugin},
		rules: map[string]any{api.KindPlugin: rule[api.Plugin](checkPlugin)}}
}

func checkPlugin(tx *Tx, before, after *api.Plugin) *api.Error {
	if before == nil && Plugins.Len(tx) >= api.PluginsMax {
		return api.Errorf(api.CodeLimit, "the cluster has %d plugins", api.PluginsMax).Allow("at most %d", api.PluginsMax)
	}
	if after == nil {
		deletePluginStates(tx, before.Name, "")
	}
	return nil
}

// deletePluginStates deletes the reports about a plugin, or those of a node.
func deletePluginStates(tx *Tx, plugin, node string) {
	for _, s := range slices.Collect(PluginStates.All(tx)) {
		if s.Plugin == plugin || s.Node == node {
			PluginStates.delete(tx, s.Name)
		}
	}
}

// PluginStatus returns the state of a plugin on each node for which it is enabled.
func PluginStatus(r Reader, p *api.Plugin) (states []api.PluginState) {
	for n := range Nodes.All(r) {
		if p.RunsOn(n) {
			states = append(states, p.StateOn(n, PluginStates.Get(r, p.Name+"."+n.Name)))
		}
	}
	return states
}

// EnabledPlugin returns a plugin, or the reason why it cannot be used.
func EnabledPlugin(r Reader, name string) (*api.Plugin, *api.Error) {
	switch p := Plugins.Get(r, name); {
	case p == nil:
		return nil, Plugins.base.conflict(name, 0, 0)
	case !p.Enabled:
		return nil, api.Errorf(api.CodeConflict, "is disabled").On(api.KindPlugin, name).Do("run: debvisor plugin enable %s", name)
	default:
		return p, nil
	}
}

// PluginNodes lists the reachable nodes that can call a plugin. Those where it failed come last.
func PluginNodes(r Reader, name string) ([]string, *api.Error) {
	p, err := EnabledPlugin(r, name)
	if err != nil {
		return nil, err
	}
	in := map[string][]string{}
	for _, s := range PluginStatus(r, p) {
		in[s.State] = append(in[s.State], s.Node)
	}
	nodes := slices.Concat(in[api.PluginRunning], in[api.PluginIdle], in[api.PluginPending], in[api.PluginStopped], in[api.PluginFailed])
	if len(nodes) == 0 {
		return nil, api.Errorf(api.CodeUnavailable, "selects no reachable node").On(api.KindPlugin, name).Do("see: debvisor plugin show %s", name)
	}
	return nodes, nil
}

// PluginName is the body of plugin.reload.
type PluginName struct {
	Name string `json:"name"`
}

// ReloadPlugin gives a plugin a new revision, so that its nodes stop it and verify its file again.
var ReloadPlugin = transition("plugin.reload", Plugins, func(tx *Tx, in PluginName) (*api.Plugin, *api.Error) {
	p, err := EnabledPlugin(tx, in.Name)
	if err != nil {
		return nil, err
	}
	Plugins.put(tx, *p)
	return Plugins.Get(tx, in.Name), nil
}).forUsers().from(2)

// PluginReport is the body of plugin_state.report.
type PluginReport struct {
	Node  string          `json:"node"`
	Epoch uint64          `json:"epoch"`
	State api.PluginState `json:"state"`
}

// ReportPlugin records the state of the current revision of a plugin on a node.
var ReportPlugin = effect("plugin_state.report", func(tx *Tx, in PluginReport) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	s := in.State
	if have := Plugins.base.revision(tx, s.Plugin); have == 0 || have != s.Revision {
		return Plugins.base.conflict(s.Plugin, have, s.Revision)
	}
	if err := s.Validate(); err != nil {
		return api.AsError(err)
	}
	s.Meta, s.Node = api.Meta{Name: s.Plugin + "." + in.Node}, in.Node
	PluginStates.put(tx, s)
	return nil
}).forAgents().from(2)
