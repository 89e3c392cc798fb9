//go:build linux

package cli

import (
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAJobOverQuotaIsAnnouncedAndReported(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir(), "--host-commands")
	u.must("tenant set default --quota-job-runs-per-day 24")
	if plan := u.must("job schedule busy --every 1h --plan -o json -- true").out; strings.Contains(plan, "quota") {
		t.Errorf("a schedule that fits: %s", plan)
	}
	u.says("job schedule busy --every 30m --plan -o json -- true", "quota of 24")
	u.must("tenant set default --quota-job-runs-per-day 0")
	u.must("job schedule busy --every 1s -- true")
	overdueIs := func(state string) func() bool {
		return func() bool {
			var status api.JobStatus
			decodeJSON(t, u.must("job status busy -o json"), &status)
			return slices.ContainsFunc(status.Conditions, func(c api.Condition) bool { return c.Code == api.EventJobOverdue && c.State == state })
		}
	}
	u.eventually("the job is overdue", overdueIs(api.ConditionFailing))
	u.exits(statusError, "job execute busy", "quota")
	u.says("tenant set default --quota-job-runs-per-day 1000 --plan -o json", "quota of 1000")
	u.must("tenant set default --quota-job-runs-per-day 1000")
	u.eventually("the job runs again", overdueIs(api.ConditionOK))
	u.eventually("its runs are counted", func() bool {
		var usage api.TenantUsage
		decodeJSON(t, u.must("tenant usage default -o json"), &usage)
		return usage.Total.JobRunsPerDay > 0
	})
}
