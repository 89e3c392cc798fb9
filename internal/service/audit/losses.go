package audit

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

func shortensRetention(view *fsm.View, o fsm.Operation) bool {
	return o.Op == api.KindConfig+".put" &&
		service.BodyOf[api.Config](o).WithDefaults().JournalRetention < fsm.Settings(view).JournalRetention
}

// losses reports a retention that is shorter than the time which the audit log covers.
func losses(c service.Caller, plan *service.Plan) []api.Note {
	was, is := fsm.Settings(plan.Before), fsm.Settings(plan.After)
	if is.JournalRetention >= min(was.JournalRetention, c.Now().Sub(was.CreatedAt)) {
		return nil
	}
	return []api.Note{plannote.Loss("the audit log and the history permanently lose their records that are older than %s",
		api.TimeSpan(is.JournalRetention))}
}
