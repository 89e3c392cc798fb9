package node

import (
	"context"
	"encoding/json"
	"net"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/cluster/timeseries"
	rollups "github.com/debvisor/debvisor/plugins/history"
)

const (
	tunnelMetrics = "metric-history" // without an argument; cluster/timeseries defines the stream
	metricsDir    = "metrics"        // in the data directory
)

func (n *node) newTimeSeries() *timeseries.Service {
	return timeseries.New(timeseries.Config{
		Node: n.server.Self().Name, Dir: filepath.Join(n.config.DataDir, metricsDir), State: n.server.State(), Now: n.server.Time,
		Journal: n.server.Journal().Range, Logger: n.logger.Named("history"),
		Readings: n.readings, Passive: disabled(n.config.MonitoringStack),
		Dial: func(ctx context.Context, node string) (net.Conn, error) {
			return n.tunnels.Dial(ctx, node, tunnelMetrics, nil)
		},
		FreeBytes: func() int64 {
			var stat unix.Statfs_t
			if unix.Statfs(n.config.DataDir, &stat) != nil {
				return rollups.ReserveBytes // unknown: the file neither grows nor shrinks
			}
			return int64(stat.Bavail) * stat.Bsize
		},
	})
}

// metricQuerier evaluates PromQL over the history of the cluster. It may be called while services are wired.
func (n *node) metricQuerier() series.Querier { return n.timeSeries }

func (n *node) serveMetricHistory(context.Context, string, json.RawMessage) (func(context.Context, net.Conn), error) {
	return n.timeSeries.Serve, nil
}
