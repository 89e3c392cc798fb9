package hostaddress

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
)

const watchInterval = 5 * time.Second

// Watcher repeats Check for a running node, and logs the changes.
type Watcher struct {
	DataDir    string
	Advertised string // HOST:PORT
	Overlay    string // empty: none is configured
	Logger     hclog.Logger

	last atomic.Pointer[Report]
}

// Report is the last result; nil: there is none yet.
func (w *Watcher) Report() *Report { return w.last.Load() }

// Missing reports whether the host lacked its advertised address at the last check.
func (w *Watcher) Missing() bool {
	report := w.last.Load()
	return report != nil && report.State == Missing
}

// Run returns nil when ctx ends.
func (w *Watcher) Run(ctx context.Context) error {
	var was Report
	for {
		report := Check(ctx, w.DataDir, w.Advertised, w.Overlay)
		w.last.Store(&report)
		if report.State != was.State {
			w.changed(was.State, report)
		}
		if report.Overlay != was.Overlay && report.Overlay != "" {
			w.Logger.Warn("this host does not have its overlay address; change overlay_address in agent.hcl", "address", report.Overlay)
		}
		was = report
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(watchInterval):
		}
	}
}

func (w *Watcher) changed(was State, report Report) {
	switch report.State {
	case Missing:
		w.Logger.Warn("this host " + report.Problem() + "; " + Remedy)
	case Translated:
		w.Logger.Info("this host " + report.Problem() + "; assuming that it is behind NAT")
	case Assigned:
		if was == Missing {
			w.Logger.Info("this host has its advertised address again", "address", report.Host)
		}
		if err := Record(w.DataDir, true); err != nil {
			w.Logger.Warn("cannot record that this host has its advertised address", "error", err)
		}
	case Loopback, Unresolved:
	}
}
