package alert

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service"
)

// judgeSetup names the first reason for which a whole severity of alerts reaches nobody. Most built-in alerts are warnings.
func judgeSetup(r *service.Report) {
	if fsm.Receivers.Len(r.View) == 0 {
		r.Check(r.Cluster(), api.NotSetUpAlerts).Missing("there is no alert receiver, so nobody is notified of failures").
			Do("alert receiver create NAME --type TYPE --url URL")
		return
	}
	routes := slices.Collect(fsm.AlertRoutes.All(r.View))
	for _, severity := range []string{api.SeverityCritical, api.SeverityWarning} {
		if !slices.ContainsFunc(routes, func(route *api.AlertRoute) bool { return route.MatchesAll(severity) }) {
			r.Check(r.Cluster(), api.NotSetUpAlerts).Missing("no route sends all alerts with the severity %s to a receiver", severity).
				Do("alert route create NAME --to RECEIVER")
			return
		}
		for s := range fsm.Silences.All(r.View) {
			if s.Mutes(map[string]string{"severity": severity, "rule": "any"}, r.Now) {
				r.Check(r.Cluster(), api.NotSetUpAlerts).Do("alert silence delete %s", s.Name).
					Missing("silence %s mutes alerts with the severity %s until %s", s.Name, severity, service.TimeText(s.End))
				return
			}
		}
	}
}

func judgeReceivers(r *service.Report) {
	for receiver := range fsm.Receivers.All(r.View) {
		c := r.Check(&receiver.Meta, api.EventReceiverFailed).Repair(cmdline.TestReceiver(receiver.Name))
		state, failure, at := fsm.ReceiverState(r.View, receiver, r.Now)
		switch {
		case state == api.ConditionFailing:
			c.Fail("the last message to receiver %s failed: %s", receiver.Name, failure)
			c.Manually("%s", service.OwnStep(fsm.ReceiverFailures.Get(r.View, receiver.Name).Next,
				"Bring the receiver's service back, or correct its address and credentials."))
		case state == api.ConditionOK:
			c.OK("receiver %s accepted its last message", receiver.Name)
		case at.IsZero():
			c.Unknown("receiver %s has accepted no message with its current settings", receiver.Name)
		default:
			c.Unknown("receiver %s has had no message since %s", receiver.Name, service.TimeText(at))
		}
		c.At(at)
	}
}

func judgeRoutes(r *service.Report) {
	for route := range fsm.AlertRoutes.All(r.View) {
		c := r.Check(&route.Meta, api.EventRouteMisconfigured).See("alert route show %s", route.Name)
		if problems := MatcherProblems(r.View, api.AlertMatchers(route.Match, route.Matchers)); len(problems) > 0 {
			c.Fail("alert route %s: %s", route.Name, problems[0])
			c.Manually("Correct the labels that the route matches.")
		} else {
			c.OK("alert route %s can match alerts", route.Name)
		}
	}
}
