package node

import (
	"context"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/agent/meter"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/cost"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/power"
)

func (n *node) meterService() service {
	config := meter.Config{Now: n.server.Time, OpenBMC: n.openOwnBMC, Usage: func() (*api.NodeStats, map[string]plugins.DomainCounters) {
		stats, _ := n.agent.NodeStats(api.StatsQuery{}) // nil while they are unknown
		guests, _ := n.agent.Counters()
		return stats, guests
	}}
	if n.config.Hypervisor != HypervisorSim {
		config.Sensors = power.New("/sys")
	}
	n.meter = meter.New(config)
	return service{agent: agent.Service{Run: func(ctx context.Context, self agent.Node) error { return n.meter.Run(ctx, self) }}}
}

// openOwnBMC keeps the password in memory, so that the audit log has one record and not one for each reading.
func (n *node) openOwnBMC(ctx context.Context, row *api.Board) (meter.BMC, error) {
	secret, err := n.server.OwnBoardSecret(ctx)
	if err != nil {
		return nil, err
	}
	board, err := n.connectBoard(row, func(context.Context) ([]byte, error) { return secret.Value, nil })
	if err != nil {
		return nil, err
	}
	return board.(meter.BMC), nil // the meter opens only Redfish BMCs
}

// readings reports what the agent and the meter have measured since the last call.
func (n *node) readings(record func(kind, id, metric string, value float64)) {
	n.agent.Readings(record)
	if self := fsm.Nodes.Get(n.server.State().Read(), n.server.Self().Name); self != nil {
		n.meter.Readings(func(metric string, value float64) { record(api.KindNode, self.ID, metric, value) })
	}
}

// nodePower implements httpd.Config.Power.
func (n *node) nodePower(ctx context.Context, node string) (out cost.NodePower, err error) {
	if node == n.server.Self().Name {
		return n.meter.Current(), nil
	}
	err = nodeStatistics{n}.ask(ctx, node, statsRequest{Power: true}, &out)
	return out, err
}

func (g gauges) power(node string, p cost.NodePower) {
	if p.Watts != nil {
		g.set("node_power_watts", "Power draw of this node, from Redfish, RAPL or an estimate.", *p.Watts, "node", node, "source", p.Source)
	}
	if p.Celsius != nil {
		g.set("node_temperature_celsius", "Temperature of the hottest CPU of this node.", *p.Celsius, "node", node)
	}
}
