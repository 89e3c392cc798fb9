// Package daemon reports the hardware that licenses count, and serves the metrics of licenses.
package daemon

import (
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// New returns the license service.
func New(node daemon.Node) daemon.Service {
	return daemon.Service{
		Collectors: []prometheus.Collector{newLicenseMetrics(node.Cluster)},
		ConfigureAgent: func(c *agent.Config) {
			if !c.Witness {
				c.Hardware = hardwareOf(c.Hypervisor, c.ID)
			}
		},
	}
}

// Time returns the time at which licenses are judged: the time that the next log entry would have.
func Time(view *fsm.View) time.Time {
	return slices.MaxFunc([]time.Time{time.Now(), view.Time()}, time.Time.Compare)
}
