// Package daemon streams the audit log to outside systems, and serves the metrics of auditing.
package daemon

import (
	"context"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/cluster/audit"
	"github.com/debvisor/debvisor/internal/service/daemon"
)

// Dir is the directory of queued access records and of the positions of streams, in the data directory.
const Dir = "audit"

// Config holds the dependencies of the audit service.
type Config struct {
	Sinks  map[string]audit.Sink // by the name of their stream
	Keeper func() *audit.Keeper  // called at each scrape
}

// New returns the audit service.
func New(node daemon.Node, config Config) daemon.Service {
	s := daemon.Service{Collectors: []prometheus.Collector{&auditMetrics{config.Keeper}}}
	for name, sink := range config.Sinks {
		stream := &audit.Stream{Name: name, Journal: node.Cluster.Journal(), Sink: watchedSink{sink, node.Contacts, name},
			Dir: filepath.Join(node.DataDir, Dir), Logger: node.Logger.Named("audit")}
		s.Loops = append(s.Loops, stream.Run)
	}
	return s
}

// watchedSink records the results of an audit stream.
type watchedSink struct {
	audit.Sink
	contacts *daemon.Contacts
	name     string
}

func (s watchedSink) Send(ctx context.Context, records []api.Record) error {
	err := s.Sink.Send(ctx, records)
	s.contacts.Note(ctx, daemon.Contact{Kind: telemetry.TypeAuditStream, Name: s.name}, err)
	return err
}
