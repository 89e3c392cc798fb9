package health_test

import (
	"cmp"
	"path"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	healthdaemon "github.com/debvisor/debvisor/internal/service/health/daemon"
)

// promise is one condition of one object, with ways to break it.
type promise struct {
	kind, name, code string
	setUp            func(w *world) // leaves the promise kept; may be nil
	// ownStatus reports whether the kind's own status route calls the object fine. Nil: why is its only status.
	ownStatus func(w *world) bool
	faults    []fault
	lossOnly  bool   // the condition exists only while it fails
	alertOf   string // name of the object that alerts instead, if this condition only sums up others
}

// fault breaks a promise, and repairs it as advised. Twenty minutes pass after each.
type fault struct {
	name   string
	cause  func(w *world)
	remedy remedy
}

func promises() []promise {
	return slices.Concat(
		vmPromises(), storagePromises(), certificatePromises(), alertingPromises(), outsidePromises(), accountingPromises(),
		nodePromises(),
		updatePromises(),
		summaryPromises(),
		networkPromises(),
		linkPromises(),
		sanPromises(),
		mountPromises(),
		peerLeasePromises(),
		watchdogPromises(),
		balancePromises(),
		nodeSupportPromises(),
		hardwarePromises(),
		adoptionPromises(),
		standbyPromises(),
		jobPromises(),
		scorePromises(),
		forwardPromises(),
		dnsPromises(),
		vulnFeedPromises(),
		runbookPromises(),
		appPromises(),
		recoveryPromises(), hostConfigPromises(),
		backupPromises(),
		coveragePromises(),
		importPromises(),
		imagePromises(),
		copyPromises(),
		incidentPromises(),
	)
}

func TestABrokenPromiseIsReportedEverywhereUntilItsAdviceIsFollowed(t *testing.T) {
	t.Parallel()
	for _, p := range promises() {
		for _, f := range p.faults {
			t.Run(p.kind+"/"+p.code+"/"+f.name, func(t *testing.T) {
				t.Parallel()
				w := newWorld(t)
				p.prove(w, f)
				if w.sawButton {
					t.Log("again, with the panel's buttons")
					w = newWorld(t)
					w.usesButtons = true
					p.prove(w, f)
				}
			})
		}
	}
}

func (p promise) prove(w *world, f fault) {
	if p.setUp != nil {
		p.setUp(w)
	}
	w.settle()
	p.expect(w, "at first", api.ConditionOK, "")
	f.cause(w)
	w.settle()
	p.expect(w, "after the fault", api.ConditionFailing, api.AlertFiring)
	for _, c := range w.conditions() {
		if c.State == api.ConditionFailing && c.Advice == (api.Advice{}) {
			w.Errorf("%s has no advice: %s", c.Code, c.Reason)
		}
	}
	f.remedy.follow(w, p)
	p.expect(w, "after the repair", api.ConditionOK, api.AlertResolved)
}

func (p promise) expect(w *world, when, state, message string) {
	w.Helper()
	failing := state == api.ConditionFailing
	all := get[[]api.Condition](w, "/v1/conditions?all=true")
	c := p.worstOf(all)
	if p.lossOnly && !failing {
		state = ""
	}
	if c.State != state || failing && (c.Reason == "" || c.Next == "") || state == api.ConditionOK && c.ObservedAt.IsZero() {
		w.Fatalf("%s: health has %+v, want %s", when, c, state)
	}
	if !failing && all[0].State == api.ConditionFailing {
		w.Errorf("%s: health has %+v, want no failure", when, all[0])
	}
	if _, stored := api.LookupKind(p.kind); stored && state != "" {
		if got := p.worstOf(get[api.Explanation](w, "/v1/why/"+p.kind+"/"+p.name).Conditions); got.State != state {
			w.Errorf("%s: why has %+v, want %s", when, got, state)
		}
	}
	if p.ownStatus != nil && p.ownStatus(w) == failing {
		w.Errorf("%s: the object's own status disagrees with %+v", when, c)
	}
	if got := p.metric(w); got != cmp.Or(state, api.ConditionOK) {
		w.Errorf("%s: the metric says %s, want %s", when, got, state)
	}
	last := ""
	for _, a := range w.delivered["chat"] {
		if a.Labels["event"] == p.code && (path.Base(a.Object) == cmp.Or(p.alertOf, p.name) || a.Object == "" || c.CausedBy != "") {
			last = a.State
		}
	}
	if last != message {
		w.Errorf("%s: the last delivered alert is %q, want %q", when, last, message)
	}
}

func (p promise) worstOf(conditions []api.Condition) api.Condition {
	for _, c := range conditions {
		if c.Kind == p.kind && c.Name == p.name && c.Code == p.code {
			return c
		}
	}
	return api.Condition{}
}

func (w *world) conditions() []*service.Condition {
	return w.api.Services().Conditions(w.api.Evidence(w.Context(), w.view()))
}

func (p promise) metric(w *world) string {
	registry := prometheus.NewRegistry()
	registry.MustRegister(healthdaemon.Collector(w.conditions))
	families, err := registry.Gather()
	if err != nil {
		w.Fatal(err)
	}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			labels := map[string]string{}
			for _, pair := range m.GetLabel() {
				labels[pair.GetName()] = pair.GetValue()
			}
			if family.GetName() == "debvisor_condition" && labels["kind"] == p.kind && labels["name"] == p.name && labels["code"] == p.code {
				return labels["state"]
			}
		}
	}
	return api.ConditionOK
}

// The loops of each set-up keep its promise. The step is no divisor of an hour, so that it meets every phase of a schedule.
func TestACalmDayRaisesNoAlert(t *testing.T) {
	t.Parallel()
	stayCalm(t, day+2*time.Hour)
}

// stayCalm lets a span of time pass for each promise, and expects no alert.
func stayCalm(t *testing.T, span time.Duration) {
	done := map[uintptr]bool{}
	for _, p := range promises() {
		setUp := reflect.ValueOf(p.setUp).Pointer()
		if done[setUp] {
			continue
		}
		done[setUp] = true
		t.Run(p.kind+"/"+p.code, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			if p.setUp != nil {
				p.setUp(w)
			}
			w.settle()
			index := w.view().Index()
			w.pass(span, 7*time.Minute)
			for a := range fsm.Alerts.All(w.view()) {
				t.Fatalf("alert at %s: %s", a.StartedAt, a.Summary)
			}
			if len(w.loops) == 0 && w.view().Index() != index {
				t.Errorf("%d entries were written", w.view().Index()-index)
			}
		})
	}
}
