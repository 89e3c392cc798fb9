package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// conditionSeriesMax limits the series of single conditions. The worst are kept.
const conditionSeriesMax = 5000

// Collector serves conditions, which must be ordered worst first, as metrics.
func Collector(conditions func() []*service.Condition) prometheus.Collector {
	return daemon.GaugeFunc(func(g daemon.Gauges) { collect(g, conditions()) })
}

func collect(g daemon.Gauges, conditions []*service.Condition) {
	counts := map[string]int{api.ConditionOK: 0, api.ConditionFailing: 0, api.ConditionUnknown: 0}
	seen := map[[4]string]bool{}
	var worst []*service.Condition // of each object and code
	for _, c := range conditions {
		counts[c.State]++
		key := [4]string{c.Kind, c.Tenant, c.Name, c.Code}
		if c.State != api.ConditionOK && !seen[key] {
			seen[key] = true
			worst = append(worst, c)
		}
	}
	g.Each("conditions", "Conditions of all objects, by state.", "state", counts)
	for _, c := range worst[:g.Limit("condition", len(worst), conditionSeriesMax)] {
		g.Set("condition", "1 for each condition that is failing or unknown.", 1,
			"kind", c.Kind, "tenant", c.Tenant, "name", c.Name, "code", c.Code, "state", c.State)
	}
}
