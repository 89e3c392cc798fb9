package httpd_test

import (
	"context"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Two tenants, and names with them, of one length: there is no gap.
const (
	otherTenant   = "lab"
	missingTenant = "gap"
)

// withLab is a server with an object of every kind of lab, and one of each kind that acts in it.
func withLab(t *testing.T) (s *server, key string) {
	t.Helper()
	s = newTenants(t)
	for path, body := range map[string]string{"vms": vmBody("of-lab"), "networks": networkBody, "firewalls": `{}`, "volumes": `{"pool":"local","size_bytes":1073741824}`,
		"images": `{"format":"raw","size_bytes":1048576,"sha256":"` + strings.Repeat("ab", 32) + `"}`} {
		s.want(201, "PUT", "/v1/"+path+"/of-lab?tenant=lab", body)
	}
	s.want(201, "PUT", "/v1/roles/of-lab", `{"tenants":["lab"],"inherits":["viewer"]}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"key-of-lab","role":"viewer","tenants":["lab"],"no_owner":true}`)
	s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: otherTenant, Name: "of-lab", SizeBytes: 1, Ciphertext: []byte("x"), DataKey: []byte("y"), KeyID: "k"}))
	s.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "of-lab", Verb: api.TaskRestart, Kind: api.KindVM, Object: "lab/of-lab", Args: []byte(`{}`)}))
	var made api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"admin","tenants":["shop"],"no_owner":true}`).into(t, &made)
	return s, made.Key
}

// whole is all that a request is answered, with lab in the place of gap.
func (s *server) whole(key, method, target, body string) string {
	ctx, cancel := context.WithCancel(s.tb.(*testing.T).Context())
	defer cancel()
	if strings.HasPrefix(target, "/v1/events") {
		cancel() // it would go on
	}
	r := httptest.NewRequestWithContext(ctx, method, target, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer "+key)
	r.Header.Set("Content-Type", "application/json")
	r.Header.Set("If-Match", "*")
	w := httptest.NewRecorder()
	s.api.ServeHTTP(w, r)
	text := fmt.Sprintf("%d %v %s", w.Code, w.Header(), w.Body)
	return strings.ReplaceAll(strings.ReplaceAll(text, w.Header().Get("X-Request-Id"), ""), missingTenant, otherTenant)
}

// TestAnotherTenantAnswersAsNone asks every route about another tenant and its objects, and
// about a tenant that there is not.
func TestAnotherTenantAnswersAsNone(t *testing.T) {
	t.Parallel()
	s, key := withLab(t)
	before, compared := s.f.Read().StateHash(), 0
	ask := func(method, target, body string) {
		other := s.whole(key, method, target, body)
		missing := s.whole(key, method, strings.ReplaceAll(target, otherTenant, missingTenant), strings.ReplaceAll(body, otherTenant, missingTenant))
		if compared++; other != missing {
			t.Errorf("%s %s %s: another tenant: %s\nnone: %s", method, target, body, other, missing)
		}
	}
	err := s.api.Walk(func(method, path string) {
		right, _ := s.api.Right(method, path)
		if right.Scope == authz.ScopePublic || right.Scope == authz.ScopeSelf {
			return
		}
		target := strings.NewReplacer("{name}", "of-lab", "{snapshot}", "of-lab", "{kind}", "vm", "{id}", "of-lab",
			"{catalog}", "debvisor", "{app}", "nginx").Replace(path)
		if right.Kind == api.KindTenant {
			target = strings.Replace(target, "of-lab", otherTenant, 1)
		}
		if right.Scope == authz.ScopeTenant {
			target += "?tenant=" + otherTenant
		}
		ask(method, target, `{}`)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, kind := range api.Kinds() {
		ask("GET", "/v1/can-i?verb=read&name=of-lab&tenant=lab&kind="+kind.Name, "")
		for _, path := range []string{"/v1/history/", "/v1/why/", "/v1/diff/"} {
			ask("GET", path+kind.Name+"/of-lab", "")
		}
		if kind.UserEdits {
			ask("POST", "/v1/apply", `{"operations":[{"op":"`+kind.Name+`.delete","body":{"tenant":"lab","name":"of-lab","modified":1}}]}`)
			ask("POST", "/v1/apply", `{"operations":[{"op":"network.put","body":{"tenant":"shop","name":"own","driver":"none"}}],"revisions":{"`+kind.Name+`/`+kind.Key(otherTenant, "of-lab")+`":1}}`)
		}
	}
	if after := s.f.Read().StateHash(); after != before || compared < 150 {
		t.Errorf("%d pairs of answers were compared, something changed: %v", compared, after != before)
	}
}

// TestRevisionsOfOthersAreNotCompared: what an apply names beside its operations would
// tell whether it is there, and at which revision.
func TestRevisionsOfOthersAreNotCompared(t *testing.T) {
	t.Parallel()
	s, _ := withLab(t)
	own := s.as("of-shop-too", `"role":"developer","tenants":["shop"]`)
	body := func(ref string) string {
		return `{"operations":[{"op":"network.put","body":{"tenant":"shop","name":"own","driver":"isolated"}}],"revisions":{"` + ref + `":1}}`
	}
	for _, ref := range []string{"vm/lab/of-lab", "vm/lab/nothing", "user/in-lab", "user/nobody", "tenant/lab"} {
		own(200, "POST", "/v1/apply?plan=true", body(ref))
	}
	s.want(201, "PUT", "/v1/networks/seen?tenant=shop", networkBody)
	own(409, "POST", "/v1/apply?plan=true", body("network/shop/seen"))
	own(409, "POST", "/v1/apply?plan=true", body("network/shop/nothing"))
}

// TestWhatIsHiddenByALabelIsNotTold by can-i, nor at which revision it is.
func TestWhatIsHiddenByALabelIsNotTold(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/there", labelled("prod", ""))
	send := s.asRole("no-prod", `{"inherits":["operator"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["*"],"labels":{"env":"prod"}}]}`)
	for _, verb := range []string{"read", "update", "delete"} {
		hidden, missing := send(200, "GET", "/v1/can-i?kind=network&name=there&verb="+verb, ""), send(200, "GET", "/v1/can-i?kind=network&name=never&verb="+verb, "")
		if string(hidden.body) != string(missing.body) {
			t.Errorf("can-i %s: hidden: %s, missing: %s", verb, hidden.body, missing.body)
		}
	}
	for _, a := range []answer{
		send(409, "PUT", "/v1/networks/there", networkBody), send(409, "POST", "/v1/networks", `{"name":"there","driver":"isolated"}`),
		send(409, "POST", "/v1/apply", inApply("there", "", 0)),
	} {
		if p := a.problem(t); strings.Contains(p.Detail, "revision") || !strings.Contains(p.Message, "already exists") {
			t.Errorf("got %s", p.Detail)
		}
	}
}
