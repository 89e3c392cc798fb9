package plugin

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// addReports adds the reports of a plugin's nodes.
func addReports(s *service.Story, name string) error {
	states := fsm.PluginStatus(s.View, fsm.Plugins.Get(s.View, name))
	for _, state := range states[:min(len(states), service.RecordsMax)] {
		err := s.EachChange(api.KindPluginState, state.Name, func(s *service.Story, r *api.Record, c *api.Change) {
			if _, is := service.Sides[api.PluginState](c); len(c.After) > 0 {
				s.Add(r, "%s on %s%s", is.State, is.Node, service.ReasonText(is.Reason))
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// presentPlugin says where a plugin works, and why it does not elsewhere.
func presentPlugin(s *service.Story, name string) string {
	p := fsm.Plugins.Get(s.View, name)
	var parts []string
	for _, state := range fsm.PluginStatus(s.View, p) {
		parts = append(parts, state.State+" on "+state.Node+service.ReasonText(state.Reason))
	}
	if !p.Enabled {
		parts = []string{"disabled"}
	} else if len(parts) == 0 {
		parts = []string{"enabled, but selects no node"}
	}
	return fmt.Sprintf("plugin %s is %s", name, strings.Join(parts, "; "))
}
