package health_test

import (
	"net/http"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

func TestHealthWorksWithoutAQuorumAndPutsCausesFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	silence("node2", "node3").cause(w)
	var got []string
	for _, c := range get[[]api.Condition](w, "/v1/conditions") {
		if c.State == api.ConditionFailing {
			got = append(got, c.Code+" "+c.Name)
		}
	}
	want := []string{"quorum_lost here", "quorum_lost default", "node_down node2", "node_down node3", "vm_down web"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	for _, c := range get[[]api.Condition](w, "/v1/conditions?all=true") {
		if c.State == api.ConditionOK && (c.Name == "node2" || c.Labels["node"] == "node2") {
			t.Errorf("ok without evidence: %+v", c)
		}
	}
}

func TestATenantSeesOnlyItsOwnConditions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addTenantACME()
	w.silent["node2"] = true
	for key, path := range map[string]string{"acme": "/v1/conditions?all=true", "root": "/v1/conditions?all=true&tenant=acme"} {
		all := getAs[[]api.Condition](w, key, path)
		if len(all) == 0 || all[0].Name != "db" || all[0].State != api.ConditionFailing {
			t.Errorf("%s: got %+v, want vm db first", key, all)
		}
		for _, c := range all {
			if c.Tenant != "acme" && (c.Kind != api.KindTenant || c.Name != "acme") {
				t.Errorf("%s sees %+v", key, c)
			}
		}
	}
}

func TestAWrongQuestionIsAnErrorAndNotAnEmptyList(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.addTenantACME()
	for _, c := range [][2]string{{"root", "tenant=acne"}, {"root", "kind=vm&name=wbe"}, {"root", "kind=vms"}, {"root", "name=web"},
		{"acme", "tenant=default"}, {"acme", "kind=vm&name=web"}, {"acme", "kind=node&name=node1"}} {
		if got := w.request(c[0], http.MethodGet, "/v1/conditions?"+c[1], ""); got.Code/100 != 4 {
			t.Errorf("%s: %d %s", c, got.Code, got.Body)
		}
	}
}

func TestAlertsThatReachNobodyAreNotSetUp(t *testing.T) {
	t.Parallel()
	alerts := promise{kind: authz.KindCluster, name: "here", code: api.NotSetUpAlerts}
	noRoute := func(w *world) {
		w.do(fsm.AlertRoutes.Delete("", "chat", fsm.AlertRoutes.Get(w.view(), "chat").Modified))
	}
	addRoute := run("alert route create all --to chat")
	for _, f := range []fault{
		{"no receiver", func(w *world) {
			noRoute(w)
			w.call("root", http.MethodDelete, "/v1/receivers/chat", "")
		}, run("alert receiver create chat --type webhook --url https://chat.test/").next(addRoute)},
		{"no route", noRoute, addRoute},
		{"only critical ones", func(w *world) {
			noRoute(w)
			w.addReceiver("pager", map[string]string{"severity": api.SeverityCritical})
		}, addRoute},
		{"all silenced", func(w *world) {
			w.must(fsm.Silences.Put(&api.Silence{Meta: named("quiet"), Matchers: []string{"severity=~.+"}, End: w.now.Add(day)}))
		}, run("alert silence delete quiet")},
	} {
		w := newWorld(t)
		if c := alerts.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.NotSetUp {
			t.Errorf("with a route: %+v", c)
		}
		f.cause(w)
		if c := alerts.worstOf(get[[]api.Condition](w, "/v1/conditions")); !c.NotSetUp || c.State != api.ConditionUnknown {
			t.Errorf("%s: %+v", f.name, c)
		}
		f.remedy.follow(w, alerts)
		if c := alerts.worstOf(get[[]api.Condition](w, "/v1/conditions")); c.NotSetUp {
			t.Errorf("%s, after the advice: %+v", f.name, c)
		}
	}
}
