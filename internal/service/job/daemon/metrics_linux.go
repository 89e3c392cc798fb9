package daemon

import (
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
	jobs "github.com/debvisor/debvisor/internal/service/job"
)

// jobMetrics report the runs of the jobs that have had any.
type jobMetrics struct {
	server                                *cluster.Server
	runs, missed, failed, active, waiting *prometheus.Desc
}

func newJobMetrics(server *cluster.Server) *jobMetrics {
	desc := func(name, help string, labels ...string) *prometheus.Desc {
		return prometheus.NewDesc("debvisor_job_"+name, help, append([]string{"tenant", "name"}, labels...), nil)
	}
	return &jobMetrics{server: server, runs: desc("runs_total", "Finished runs of a job, by result.", "result"),
		missed:  desc("missed_slots_total", "Scheduled runs of a job that were missed."),
		failed:  desc("last_run_failed", "1 if a run of an enabled job failed, timed out or was lost since its last success."),
		waiting: desc("waiting_seconds", "Age of the oldest pending run of a job."),
		active:  desc("active_runs", "Pending and running runs of a job.")}
}

// Describe implements prometheus.Collector.
func (m *jobMetrics) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{m.runs, m.missed, m.failed, m.active, m.waiting} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (m *jobMetrics) Collect(out chan<- prometheus.Metric) {
	view := m.server.State().Read()
	for s := range fsm.JobStates.All(view) {
		if s.Runs == 0 {
			continue
		}
		emit := func(d *prometheus.Desc, kind prometheus.ValueType, value int, labels ...string) {
			out <- prometheus.MustNewConstMetric(d, kind, float64(value), append([]string{s.Tenant, s.Name}, labels...)...)
		}
		for result, count := range map[string]int{api.RunDone: s.Done, api.RunFailed: s.Failed, api.RunCancelled: s.Cancelled,
			api.RunSkipped: s.Skipped} {
			emit(m.runs, prometheus.CounterValue, count, result)
		}
		emit(m.missed, prometheus.CounterValue, s.Missed)
		failed := jobs.Failed(view, fsm.Jobs.Get(view, api.Key(s.Tenant, s.Name)))
		emit(m.failed, prometheus.GaugeValue, map[bool]int{true: 1}[failed])
		emit(m.active, prometheus.GaugeValue, s.Active())
		var waiting time.Duration
		for _, run := range fsm.ActiveRuns(view, api.Key(s.Tenant, s.Name)) {
			if run.State == api.RunPending {
				waiting = max(waiting, m.server.Time().Sub(run.CreatedAt))
			}
		}
		emit(m.waiting, prometheus.GaugeValue, int(waiting.Seconds()))
	}
}
