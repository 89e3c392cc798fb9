package vulnfeed

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/vuln"
)

// The delay after a failed update doubles from retryFirst. It has no jitter, so that every node reports the same time.
const (
	retryFirst        = 15 * time.Minute
	retryDoublingsMax = 5
)

// Status describes the feed and its schedule.
func Status(view *fsm.View, now time.Time) api.VulnFeedStatus {
	status := api.VulnFeedStatus{Feed: fsm.VulnFeedOf(view), AutoUpdate: fsm.VulnSettings(view).AutoUpdate}
	status.NextUpdate = NextUpdate(fsm.VulnSettings(view), status.Feed, now)
	status.Warnings = problemsOf(view, now)
	for _, s := range status.Feed.Sources { // also those that the settings do not list
		if warning := vuln.AgeWarning(s, now); warning != "" && !slices.Contains(status.Warnings, warning) {
			status.Warnings = append(status.Warnings, warning)
		}
	}
	if task := fsm.ActiveFeedUpdate(view); task != nil {
		status.Task = task.Name
	}
	return status
}

// Wanted lists the sources that an update downloads.
func Wanted(config api.VulnConfig) []string {
	return append([]string{api.VulnSourceKEV}, config.Distributions...)
}

// NextUpdate returns when the next download is due, which is never before now. It is zero without automatic updates.
func NextUpdate(config api.VulnConfig, feed api.VulnFeed, now time.Time) time.Time {
	if !config.AutoUpdate {
		return time.Time{}
	}
	delay := config.UpdateEvery
	if slices.ContainsFunc(Wanted(config), func(name string) bool { return vuln.FindSource(feed.Sources, name) == nil }) {
		delay = 0
	}
	if feed.Failures > 0 {
		delay = min(retryFirst<<min(feed.Failures-1, retryDoublingsMax), config.UpdateEvery)
	}
	due := feed.AttemptedAt.Add(delay)
	if due.Before(now) || feed.Failures > 0 && config.Modified > feed.Modified { // new settings may have removed the cause
		return now
	}
	return due
}

// problemsOf lists what is wrong with the stored feed.
func problemsOf(view *fsm.View, now time.Time) (problems []string) {
	feed := fsm.VulnFeedOf(view)
	if feed.Image == "" {
		return nil
	}
	for _, name := range Wanted(fsm.VulnSettings(view)) {
		s := vuln.FindSource(feed.Sources, name)
		if s == nil && name == api.VulnSourceKEV {
			problems = append(problems, vuln.NoKEVWarning)
		} else if s != nil && vuln.AgeWarning(*s, now) != "" {
			problems = append(problems, vuln.AgeWarning(*s, now))
		}
	}
	return problems
}
