package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

func systemConfigCommand(a *app) *cobra.Command {
	var ch change
	var in api.MonitoringConfig
	var assistant assistantFlags
	var size string
	var percent float64
	var tracing bool
	cmd := &cobra.Command{Use: "config", Short: "Show or change the settings of monitoring", Args: exactly(),
		Example: "  debvisor system config\n  debvisor system config --history-max 4GiB --trace-percent 5"}
	names := []string{"custom-series", "detector", "evaluate-every", "history-max", "slow-request", "trace-percent", "tracing"}
	cmd.RunE = a.with(func(ctx context.Context, c *client.Client, _ []string) (err error) {
		if in.HistoryMax, err = sizeFlag("history-max", size); err != nil {
			return err
		}
		changed := slices.ContainsFunc(names, cmd.Flags().Changed) || assistant.changed(cmd)
		m, err := a.editMonitoring(ctx, c, &ch, changed, func(m *api.MonitoringConfig) {
			m.Assistant = assistant.edited(cmd, m.Assistant)
			m.CustomSeries = *cmp.Or(given(cmd, "custom-series", in.CustomSeries), &m.CustomSeries)
			m.Detector = *cmp.Or(given(cmd, "detector", in.Detector), &m.Detector)
			m.EvaluateEvery = *cmp.Or(given(cmd, "evaluate-every", in.EvaluateEvery), &m.EvaluateEvery)
			m.HistoryMax = *cmp.Or(given(cmd, "history-max", in.HistoryMax), &m.HistoryMax)
			m.SlowRequest = *cmp.Or(given(cmd, "slow-request", in.SlowRequest), &m.SlowRequest)
			m.TracePercent = cmp.Or(given(cmd, "trace-percent", percent), m.TracePercent)
			m.TracingOff = *cmp.Or(given(cmd, "tracing", !tracing), &m.TracingOff)
		})
		if err != nil || m == nil {
			return err
		} else if a.structured() {
			return a.emit(m)
		}
		t := table{titles: []string{"SETTING", "VALUE"}, keep: []bool{true, true}, rows: assistantRows(m.Assistant)}
		for i, value := range []any{m.CustomSeries, m.Detector, api.TimeSpan(m.EvaluateEvery), api.FormatSize(m.HistoryMax),
			api.TimeSpan(m.SlowRequest), *m.TracePercent, !m.TracingOff} {
			t.rows = append(t.rows, []string{names[i], fmt.Sprint(value)})
		}
		a.printf("%s", t.render(a.limit()))
		return nil
	})
	ch.flags(cmd)
	assistant.add(cmd)
	f := cmd.Flags()
	f.IntVar(&in.CustomSeries, "custom-series", 0, "number of series that each tenant may push")
	f.StringVar(&in.Detector, "detector", "", "default anomaly detector: envelope, zscore, iqr or ewma")
	f.DurationVar(&in.EvaluateEvery, "evaluate-every", 0, "interval at which alert rules are evaluated")
	f.StringVar(&size, "history-max", "", "disk space for history on each node, e.g. 4GiB")
	f.DurationVar(&in.SlowRequest, "slow-request", 0, "log and trace requests that take longer than this")
	f.Float64Var(&percent, "trace-percent", 0, "keep the traces of N percent of other requests")
	f.BoolVar(&tracing, "tracing", true, "record traces; --tracing=false stops that")
	return cmd
}
