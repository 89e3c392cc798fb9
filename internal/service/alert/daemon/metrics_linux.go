package daemon

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

func (d *service) collect(g daemon.Gauges) {
	view := d.node.Cluster.State().Read()
	firing := map[string]int{api.SeverityInfo: 0, api.SeverityWarning: 0, api.SeverityCritical: 0}
	for a := range fsm.Alerts.Ordered(view, "firing") {
		firing[a.Severity]++
	}
	g.Each("alerts_firing", "Firing alerts, by severity.", "severity", firing)
	for r := range fsm.Receivers.All(view) {
		failing := fsm.ReceiverFailures.Get(view, r.Name) != nil
		g.Set("alert_receiver_failing", "1 if the last message to a receiver failed.", daemon.OneIf(failing), "receiver", r.Name)
	}
}
