package feed

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// Service returns the service's part of the API.
func Service() service.Service {
	return service.Service{
		Routes:     routes(),
		PlanNotes:  planNotes,
		Conditions: map[string]service.Judge{api.KindVulnConfig: judge},
		Why:        map[string]service.Why{api.KindVulnConfig: {Summary: explain, Elsewhere: explainDefaults}},
	}
}

func judge(r *service.Report) {
	config := fsm.VulnSettings(r.View)
	feed := fsm.VulnFeedOf(r.View)
	if feed.Image == "" && !config.AutoUpdate {
		return
	}
	c := r.Check(&config.Meta, api.EventVulnFeedFailing).See("vuln feed status")
	problems := problemsOf(r.View, r.Now)
	switch {
	case config.AutoUpdate && feed.Failures > 0:
		c.Fail("the vulnerability feed cannot be updated: %s", feed.Error)
		c.Manually("Correct the feed's address, or let the leader reach it.")
		c.Repair(cmdline.UpdateVulnFeed())
	case feed.Image == "":
		c.Unknown("the vulnerability feed has not been downloaded yet")
	case len(problems) > 0:
		c.Fail("vulnerability feed: %s", strings.Join(problems, "; "))
		c.Repair(cmdline.UpdateVulnFeed())
		if !config.AutoUpdate { // the cluster may have no internet access
			c.Manually("Download current feeds.").Do("vuln feed import FILE")
		}
	default:
		c.OK("the vulnerability feed was updated at %s", service.TimeText(feed.UpdatedAt))
	}
}

// explainDefaults covers a cluster that has never saved its settings.
func explainDefaults(s *service.Story, name string) string {
	if name != api.ConfigName || fsm.VulnConfigs.Get(s.View, name) != nil {
		return ""
	}
	return explain(s, name)
}

func explain(s *service.Story, _ string) string {
	status := Status(s.View, s.Caller.Now())
	parts := []string{"the cluster has no vulnerability feed", "automatic updates are off"}
	if status.Feed.Image != "" {
		parts[0] = "the vulnerability feed was updated at " + service.TimeText(status.Feed.UpdatedAt)
	}
	if status.AutoUpdate {
		parts[1] = "the next update is due at " + service.TimeText(status.NextUpdate)
	}
	return strings.Join(append(parts, status.Warnings...), "; ")
}

func planNotes(c service.Caller, plan *service.Plan) error {
	if plan.Before == nil || plan.After == nil {
		return nil
	}
	before := fsm.VulnSettings(plan.Before)
	after := fsm.VulnSettings(plan.After)
	if before.Modified == after.Modified {
		return nil
	}
	switch {
	case after.AutoUpdate && (!before.AutoUpdate || before.OSVURL != after.OSVURL || before.KEVURL != after.KEVURL):
		plan.Add(plannote.Info("vulnerability_feed", "the leader will download vulnerability feeds from %s and %s every %s",
			after.OSVURL, after.KEVURL, api.TimeSpan(after.UpdateEvery)))
	case before.AutoUpdate && !after.AutoUpdate:
		plan.Add(plannote.Info("vulnerability_feed",
			"without updates or imports of the feed, every vulnerability score becomes unknown within a week"))
	}
	for _, e := range after.Accept {
		if !c.Now().Before(e.Expires()) {
			plan.Add(plannote.Info("exception_expired", "the exception for %s has expired and has no effect", e.Name))
		}
	}
	return nil
}
