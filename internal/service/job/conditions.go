package job

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeJobs(r *service.Report) {
	for s := range fsm.JobStates.All(r.View) {
		if api.RunWentWrong(s.LastResult) {
			c := r.Check(&s.Meta, api.EventJobFailed).At(s.LastEndedAt)
			c.Fail("the last run of job %s ended with result %s", c.Key(), s.LastResult)
		}
	}
}
