package httpd

import (
	"errors"
	"net/http"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/series"
	"github.com/debvisor/debvisor/fsm"
)

type pushInput struct {
	Tenant         string `query:"tenant" maxLength:"63" doc:"tenant of the metrics; default: default"`
	IdempotencyKey string `header:"Idempotency-Key" maxLength:"112" doc:"request ID: a retry with the same one is not counted again"`
}

type metricInput struct {
	Metric string `path:"name" maxLength:"128" doc:"name of the metric"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the metric; default: default"`
}

type historyExportInput struct {
	Cursor string `query:"cursor" maxLength:"2048" doc:"the field next of the previous page"`
}

func (s *Server) registerTimeSeries() error {
	right := func(verb authz.Verb, scope authz.Scope) authz.Right {
		return authz.Right{Verb: verb, Kind: authz.KindMetrics, Scope: scope}
	}
	const unlogged = "Metric history is not replicated state, so this has no plan and no record in the audit log."
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/metrics", right: right(authz.Create, authz.ScopeTenant), class: classRead,
			body: series.MetricPush{}, bytes: ObjectBytesMax, status: http.StatusNoContent, summary: "Push custom metrics", about: unlogged},
			(*exchange).pushMetrics),
		handle(s, route{method: http.MethodDelete, path: "/v1/metrics/{name}", right: right(authz.Delete, authz.ScopeTenant), noted: true,
			status: http.StatusNoContent, summary: "Delete a custom metric, its history and its baseline"}, (*exchange).deleteMetric),
		handle(s, route{method: http.MethodGet, path: "/v1/system/stats", right: right(authz.Read, authz.ScopeCluster),
			answer: series.MonitoringStats{}, summary: "Show the counts and the disk use of monitoring"}, (*exchange).monitoringStats),
		handle(s, route{method: http.MethodGet, path: "/v1/system/history", right: right(authz.Backup, authz.ScopeCluster), class: classRead,
			noted: true, answer: series.HistoryPage{}, summary: "Export a page of the metric history of all tenants"}, (*exchange).exportHistory),
		handle(s, route{method: http.MethodPost, path: "/v1/system/history", right: right(authz.Restore, authz.ScopeCluster), class: classRead,
			noted: true, body: series.HistoryPage{}, bytes: series.ImportBytesMax, answer: series.HistoryImport{},
			summary: "Import metric history"}, (*exchange).importHistory))
}

func (x *exchange) needHistory() error {
	if x.s.cfg.History == nil {
		return api.Errorf(api.CodeConflict, "this node keeps no metric history")
	}
	return nil
}

func (x *exchange) pushMetrics(*pushInput) error {
	var body series.MetricPush
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := x.needHistory(); err != nil {
		return err
	}
	if fsm.Tenants.Get(x.s.cfg.Cluster.State().Read(), x.tenant) == nil { // another node may have just created it
		if _, err := x.barrier(ReadOptions{}); err != nil {
			return err
		}
	}
	return x.noContent(x.s.cfg.History.Push(x.ctx(), x.tenant, x.requestID, body.Samples))
}

func (x *exchange) deleteMetric(in *metricInput) error {
	if err := x.needHistory(); err != nil {
		return err
	}
	err := x.s.cfg.History.Delete(x.ctx(), x.tenant, in.Metric)
	if err == nil || api.CodeOf(err) == api.CodeNotFound { // a retry finds only the baseline
		if err := forgetMetric(x, in.Metric); err != nil {
			return err
		}
	}
	return x.noContent(err)
}

func (x *exchange) noContent(err error) error {
	if err == nil {
		x.w.WriteHeader(http.StatusNoContent)
	}
	return err
}

func (x *exchange) monitoringStats(*struct{}) error {
	if err := x.needHistory(); err != nil {
		return err
	}
	return x.answer(http.StatusOK, x.s.cfg.History.Stats(x.ctx()))
}

func (x *exchange) exportHistory(in *historyExportInput) error {
	if err := x.needHistory(); err != nil {
		return err
	}
	page, err := x.s.cfg.History.Export(x.ctx(), in.Cursor)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, page)
}

func (x *exchange) importHistory(*struct{}) error {
	var body series.HistoryPage
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := x.needHistory(); err != nil {
		return err
	}
	if _, err := x.barrier(ReadOptions{}); err != nil {
		return err
	}
	result, err := x.s.cfg.History.Import(x.ctx(), body.Blocks)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, result)
}
