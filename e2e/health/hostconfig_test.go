package health_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// hostAgents plays the leader's rollouts and every node's agent.
type hostAgents struct {
	ends string // the state in which node3 ends a change; empty: applied
}

func (a hostAgents) run(w *world) {
	for rollout := range fsm.HostRollouts.All(w.view()) {
		if fsm.HostStepDue(w.view(), fsm.RolloutConfig(w.view(), rollout.Name), w.leader, w.now) {
			w.do(fsm.StepHostConfig.Entry(fsm.HostStep{Config: rollout.Name, Leader: w.leader}))
		}
	}
	for s := range fsm.HostStates.All(w.view()) {
		next := s.State
		switch {
		case s.State == api.HostAssigned:
			next = api.HostApplying
		case s.Begun() && s.Node == "node3" && a.ends != "":
			next = a.ends
		case s.Begun():
			next = api.HostApplied
		case s.State == api.HostSkipped && a.ends == "":
			next = api.HostPending
		}
		if next != s.State {
			w.reportHost(s, next)
		}
	}
}

// play makes the agents the world's only loop.
func (a hostAgents) play(w *world) { w.loops = []func(){func() { a.run(w) }} }

func (w *world) reportHost(s *api.HostState, state string, drift ...string) {
	w.do(fsm.ReportHostConfig.Entry(fsm.HostReport{Config: s.Config, Node: s.Node, Epoch: w.epoch(s.Node), Attempt: s.Attempt,
		State: state, Version: s.Version, Drift: drift}))
}

func withHostConfig(w *world) {
	w.must(fsm.HostConfigs.Put(&api.HostConfig{Meta: named("site"), Packages: []string{"chrony"}}))
	hostAgents{}.play(w)
}

func withHostNetwork(w *world) {
	w.cliWaits = true
	w.must(fsm.HostNetworks.Put(&api.HostNetwork{Meta: named("node3"), Interfaces: []api.HostInterface{{Name: "eth0"}}}))
	hostAgents{}.play(w)
}

func patchSite(patch string) func(*world) {
	return func(w *world) { w.call("root", http.MethodPatch, "/v1/host_configs/site", patch) }
}

func steerSite(command fsm.Command[fsm.HostRolloutChange], to uint64) func(*world) {
	return func(w *world) { w.do(command.Entry(fsm.HostRolloutChange{Config: "site", To: to})) }
}

// rolloutFaults lets a change fail, hang or be skipped on node3.
func rolloutFaults(change func(*world), retry string) []fault {
	ending := func(state string, span time.Duration) func(*world) {
		return func(w *world) {
			hostAgents{ends: state}.play(w)
			change(w)
			w.pass(span, 10*time.Minute)
		}
	}
	return []fault{
		{"rolled back", ending(api.HostFailed, 0), byHand("Fix the cause on the host", hostAgents{}.play).run(retry)},
		{"stuck", ending(api.HostApplying, 3*time.Hour), byHand("Repair the node", hostAgents{}.play)},
		{"skipped", ending(api.HostSkipped, 0), byHand("Repair the node", hostAgents{}.play)},
	}
}

func driftFaults(config, command string) []fault {
	report := func(drift ...string) func(*world) {
		return func(w *world) { w.reportHost(fsm.HostStates.Get(w.view(), config+".node3"), "", drift...) }
	}
	repair := agreeing("the repair overwrites them").run(command).then(func(w *world) {
		if fsm.RolloutConfig(w.view(), config).Drift == api.DriftRepair {
			report()(w)
		}
	})
	return []fault{
		{"edited", report("a file has different content"), repair},
		{"unreadable", report("the host could not be checked"), repair}}
}

func hostConfigPromises() []promise {
	const promote, retry = "host-config promote site", "host-network retry node3"
	edit := patchSite(`{"packages":["ntpsec"]}`)
	reapply := func(w *world) { w.do(fsm.RetryHostNetwork.Entry(fsm.HostNetworkChange{Node: "node3"})) }
	pause := func(w *world) {
		steerSite(fsm.PauseHostConfig, 0)(w)
		edit(w)
		w.pass(day, time.Hour)
	}
	failures := rolloutFaults(edit, promote)
	failures = append(failures,
		fault{"no node", patchSite(`{"nodes":{"rack":"typo"}}`), byHand("Correct its selector", patchSite(`{"nodes":null}`))},
		fault{"left paused", pause, agreeing("Decide").run(promote)},
		fault{"paused and unwanted", pause, byHand("roll it back", steerSite(fsm.RollBackHostConfig, 0)).instead()},
		fault{"a user accepts the rollback", failures[0].cause, byHand("correct the configuration", func(w *world) {
			hostAgents{}.play(w)
			steerSite(fsm.RollBackHostConfig, 1)(w)
		}).instead()})
	return []promise{
		{kind: api.KindHostConfig, name: "site", code: api.EventHostConfigFailed, setUp: withHostConfig, faults: failures},
		{kind: api.KindHostConfig, name: "site", code: api.EventHostConfigDrifted, setUp: withHostConfig,
			faults: driftFaults("site", "host-config set site --drift repair")},
		{kind: api.KindHostNetwork, name: "node3", code: api.EventHostConfigFailed, setUp: withHostNetwork,
			faults: rolloutFaults(reapply, retry)},
		{kind: api.KindHostNetwork, name: "node3", code: api.EventHostConfigDrifted, setUp: withHostNetwork,
			faults: driftFaults(api.HostNetworkConfig("node3"), retry)},
	}
}

func TestAHostConfigIsUnknownWithoutEvidence(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	expect := func(when, state string) {
		t.Helper()
		got := get[[]api.Condition](w, "/v1/conditions?all=true&kind=host_config")
		if len(got) != 2 || got[0].State != state || got[1].State != state {
			t.Errorf("%s: %+v, want %s", when, got, state)
		}
	}
	withHostConfig(w)
	expect("during the rollout", api.ConditionUnknown)
	w.settle()
	expect("after the rollout", api.ConditionOK)
	w.silent["node3"] = true
	expect("without node3", api.ConditionUnknown)
}
