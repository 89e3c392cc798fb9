package input

import (
	"strings"
	"time"

	"github.com/prometheus/prometheus/promql/parser"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/history/lib/querylimit"
)

func normalizeAlerting(o api.Object) {
	utc := func(start, end *time.Time) {
		*start, *end = start.UTC().Truncate(time.Second), end.UTC().Truncate(time.Second)
	}
	switch o := o.(type) {
	case *api.AlertRule:
		lower(&o.Severity, &o.Event)
		o.Event = strings.ReplaceAll(o.Event, "-", "_")
	case *api.Receiver:
		if lower(&o.Type); o.Type == "email" || o.Type == "smtp" {
			o.Type = api.ReceiverMail
		}
	case *api.Rotation:
		for _, layout := range []string{"2006-01-02T15:04", "2006-01-02T15:04:05", time.DateTime, time.DateOnly} {
			if t, err := time.Parse(layout, o.Start); err == nil {
				o.Start = t.Format(api.RotationStartLayout)
			}
		}
	case *api.Silence:
		if o.Match == nil && len(o.Matchers) > 0 {
			o.Match = map[string]string{} // the API never returns null here
		}
		utc(&o.Start, &o.End)
	case *api.OnCallOverride:
		utc(&o.Start, &o.End)
	case *api.MonitoringConfig:
		lower(&o.Detector)
		o.Detector = strings.ReplaceAll(o.Detector, "-", "")
	}
}

func (f *findings) alertRule(r *api.AlertRule) {
	if r.Expr == "" || len(r.Expr) > api.AlertExprMax {
		return
	}
	if err := querylimit.CheckText("expr", r.Expr); err != nil {
		f.add(api.AsError(err).At("expr"), "expr", r.Expr)
		return
	}
	expr, err := parser.NewParser(parser.Options{}).ParseExpr(r.Expr)
	if err != nil {
		f.add(api.Invalid("expr", "is not PromQL: %s", api.CleanText(err.Error(), api.LabelValueLengthMax)), "expr", r.Expr)
	} else if t := expr.Type(); t != parser.ValueTypeVector && t != parser.ValueTypeScalar {
		f.add(api.Invalid("expr", "returns a %s", parser.DocumentedType(t)).Allow("an instant vector, e.g. avg_over_time(vm_cpu_percent[10m])"),
			"expr", r.Expr)
	} else if err := querylimit.Check(&parser.EvalStmt{Expr: expr}); err != nil {
		f.add(api.AsError(err).At("expr"), "expr", r.Expr)
	}
}
