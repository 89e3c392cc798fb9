// Package daemon expires and purges the trash, and serves its metrics.
package daemon

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/agent/trash"
	expiry "github.com/debvisor/debvisor/cluster/control/trash"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// New returns the trash service.
func New(node daemon.Node) daemon.Service {
	return daemon.Service{Leader: expiry.New(), Agent: trash.New(), Collectors: []prometheus.Collector{newTrashMetrics(node.Cluster)}}
}
