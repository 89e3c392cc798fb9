package alert

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

func judgeSetup(r *service.Report) {
	switch {
	case fsm.Receivers.Len(r.View) == 0:
		r.Check(r.Cluster(), api.NotSetUpAlerts).Missing("there is no alert receiver, so nobody is notified of failures").
			Do("alert receiver create --help")
	case len(fsm.CriticalReceivers(r.View)) == 0:
		r.Check(r.Cluster(), api.NotSetUpAlerts).Missing("no route sends all critical alerts to a receiver").
			Do("alert route create all --to RECEIVER")
	}
}

func judgeReceivers(r *service.Report) {
	for receiver := range fsm.Receivers.All(r.View) {
		c := r.Check(&receiver.Meta, api.EventReceiverFailed).Do("alert test %s", receiver.Name)
		state, failure, at := fsm.ReceiverState(r.View, receiver, r.Now)
		switch {
		case state == api.ConditionFailing:
			c.Fail("the last message to receiver %s failed: %s", receiver.Name, failure)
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
		c := r.Check(&route.Meta, api.EventRouteMisconfigured).Do("alert route show %s", route.Name)
		if problems := MatcherProblems(r.View, api.AlertMatchers(route.Match, route.Matchers)); len(problems) > 0 {
			c.Fail("alert route %s: %s", route.Name, problems[0])
		} else {
			c.OK("alert route %s can match alerts", route.Name)
		}
	}
}
