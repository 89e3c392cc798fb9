package job

import (
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// forecastDays is how far a plan looks for the busiest day, so that it sees weekly schedules.
const forecastDays = 7

// overQuotaText explains why the last run of a job was refused, and whether the next one would be.
func overQuotaText(view *fsm.View, job *api.Job, now time.Time) string {
	if refusal := fsm.CheckJobQuota(view, job.Tenant, 1, now); refusal != nil {
		return "it is paused, because " + refusal.Message + "; the count restarts at 00:00 UTC"
	}
	return "its last run exceeded the quota job_runs_per_day; runs are available again"
}

// warnAboutQuotas warns if a changed job or tenant is under a quota that is used up, or too small for the schedules.
func warnAboutQuotas(plan *service.Plan, now time.Time) {
	limits := map[string]int64{}
	for _, c := range plan.Changes {
		tenant := ""
		if c.Kind == api.KindTenant {
			tenant = c.Key
		} else if job := fsm.Jobs.Get(plan.After, c.Key); c.Kind == api.KindJob && job != nil && !job.Disabled {
			tenant = job.Tenant
		}
		for _, t := range fsm.Lineage(plan.After, tenant) {
			if t.Quota != nil && t.Quota.JobRunsPerDay != nil {
				limits[t.Name] = *t.Quota.JobRunsPerDay
			}
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(limits)) {
		warn := func(format string) {
			plan.Add(plannote.Warning("job_quota", format, tenant, limits[tenant]))
		}
		f := forecast{view: plan.After, from: now.Truncate(api.JobQuotaPeriod), limit: limits[tenant]}
		if f.exceeds(tenant) { // no number is shown, because it covers jobs and VMs that the caller may not read
			warn("the schedules in tenant %s exceed its quota of %d job runs per day; when it is used up, all its jobs pause until 00:00 UTC")
		}
		if _, used := fsm.ReportedUsage(plan.After, tenant); used.JobRunsPerDay > 0 && used.JobRunsPerDay >= limits[tenant] {
			warn("tenant %s has used up its quota of %d job runs per day; none of its jobs starts before 00:00 UTC")
		}
	}
}

// forecast adds up the scheduled runs of whole days. It cannot know retries, or runs that requests and other jobs start.
type forecast struct {
	view  *fsm.View
	from  time.Time
	limit int64
	runs  [forecastDays]int64
}

// exceeds adds a tenant and its subtenants, until one day is above the limit.
func (f *forecast) exceeds(tenant string) bool {
	for job := range fsm.Jobs.Prefix(f.view, tenant+"/") {
		schedule, err := job.Schedule()
		if err != nil || job.Disabled || !job.Scheduled() {
			continue
		}
		targets := countTargets(f.view, job)
		for day := range f.runs {
			start := f.from.AddDate(0, 0, day).Add(-time.Nanosecond)
			_, slots := schedule.Between(start, start.Add(api.JobQuotaPeriod), 1)
			f.runs[day] += int64(slots) * targets
			if f.runs[day] > f.limit {
				return true
			}
		}
	}
	for child := range fsm.Tenants.By(f.view, "parent", tenant) {
		if f.exceeds(child.Name) {
			return true
		}
	}
	return false
}

// countTargets is what one run of a job counts against the quota.
func countTargets(view *fsm.View, job *api.Job) (count int64) {
	if job.Work().OnVMs() {
		for vm := range fsm.VMs.Prefix(view, job.Tenant+"/") {
			if job.Covers(vm) {
				count++
			}
		}
	} else if job.Host != nil && job.Host.On == api.JobOnEach {
		for node := range fsm.Nodes.All(view) {
			if !node.Witness && api.MatchLabels(node.Labels, job.Host.Nodes) {
				count++
			}
		}
	}
	return max(1, count)
}
