package httpd_test

import (
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// notebook is the audit of a server: it keeps what it is told.
type notebook struct {
	mu        sync.Mutex // guards below
	accesses  []api.Access
	strangers map[string]int
	uses      []api.KeyUse
}

func (n *notebook) Note(a api.Access) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.accesses = append(n.accesses, a)
}

func (n *notebook) Stranger(class string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.strangers == nil {
		n.strangers = map[string]int{}
	}
	n.strangers[class]++
}

func (n *notebook) Used(u api.KeyUse) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.uses = append(n.uses, u)
}

func (n *notebook) Pending(id string) (out []api.Access) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, a := range n.accesses {
		if slices.Contains(a.Requests, id) {
			out = append(out, a)
		}
	}
	return out
}

// last is the newest of what was kept, which is of that request.
func (n *notebook) last(t *testing.T, a answer) api.Access {
	t.Helper()
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.accesses) == 0 {
		t.Fatalf("nothing was kept of %d %s", a.status, a.body)
	}
	got := n.accesses[len(n.accesses)-1]
	if id := a.header.Get("X-Request-Id"); !slices.Equal(got.Requests, []string{id}) || got.Time.IsZero() || got.Count != 1 {
		t.Errorf("kept %+v, want it of request %s", got, id)
	}
	got.Requests, got.Time = nil, got.Time.Truncate(0)
	return got
}

func (n *notebook) tell(c *fake) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c.do(fsm.NoteAccess.Entry(api.Accesses{Node: "node1", Items: n.accesses}))
	n.accesses = nil
}

func audited(n *notebook) func(*httpd.Config) { return func(c *httpd.Config) { c.Audit = n } }

func TestRefusalsAreKeptWithTheRuleAndStrangersAreCounted(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	viewer := s.key(t, "ci", api.RoleViewer)
	a := s.want(403, "DELETE", "/v1/vms/web", "", "Authorization", viewer)
	got := n.last(t, a)
	if got.By != "key:ci" || got.Verb != "delete" || got.Kind != "vm" || got.Object != "default/web" || got.Code != api.CodeForbidden || got.Rule != "" ||
		got.Reason != "no rule allows it" || got.From != "127.0.0.1" || !slices.Equal(got.Roles, []string{"viewer"}) {
		t.Errorf("a refused deletion: %+v", got)
	}
	got = n.last(t, s.want(403, "PUT", "/v1/users/bob", `{"name":"bob","roles":["viewer"]}`, "Authorization", s.key(t, "op", api.RoleOperator)))
	if got.By != "key:op" || got.Kind != "user" || got.Code != api.CodeForbidden || !strings.Contains(got.Reason, "only an admin may") {
		t.Errorf("a user made by an operator: %+v", got)
	}
	// A rule that denies is named, and what is hidden from the caller is not hidden from the journal.
	s.want(201, "PUT", "/v1/roles/strict", `{"name":"strict","inherits":["viewer"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["vm"],"names":["web"]}]}`)
	got = n.last(t, s.want(404, "GET", "/v1/vms/web", "", "Authorization", s.key(t, "st", "strict")))
	if got.Rule != "strict-0" || got.Code != api.CodeForbidden || got.Reason != "denied by rule strict-0" || got.Object != "default/web" ||
		got.Verb != "read" {
		t.Errorf("what a rule denies: %+v", got)
	}
	// A good key from where it may not be used is somebody's.
	far, hash := httpd.NewSecret()
	s.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "far", Hash: hash, Role: api.RoleViewer, Addresses: []string{"203.0.113.0/24"}}))
	got = n.last(t, s.want(403, "GET", "/v1/vms", "", "Authorization", "Bearer "+httpd.FormatKey("far", far)))
	if got.By != "key:far" || got.Code != api.CodeForbidden {
		t.Errorf("a key from elsewhere: %+v", got)
	}
	kept := len(n.accesses)
	s.want(404, "GET", "/v1/vms/nothing", "")
	s.want(400, "GET", "/v1/vms?limit=x", "")
	s.want(200, "GET", "/v1/vms", "", "Authorization", viewer)
	s.want(401, "GET", "/v1/vms", "", "Authorization", "")
	s.want(401, "GET", "/v1/nothing", "", "Authorization", "Bearer "+strings.Repeat("x", 60))
	s.want(403, "GET", "/v1/vms", "", "Authorization", "", "Sec-WebSocket-Protocol", "debvisor.key."+httpd.FormatKey("root", secret), "Origin", "https://evil.example")
	s.want(401, "GET", "/v1/vms/web/console?ticket=dvt_node1_"+strings.Repeat("x", 52), "", "Authorization", "")
	if len(n.accesses) != kept {
		t.Errorf("kept %+v", n.accesses[kept:])
	}
	for class, want := range map[string]int{"no-key": 1, "bad-key": 1, "page": 1, "ticket": 1} {
		if n.strangers[class] != want {
			t.Errorf("strangers: %v, want %d of %s", n.strangers, want, class)
		}
	}
}

func TestWrongPasswordsAndHasteAreCounted(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := withUsers(t, `"roles":["viewer"]`, still, audited(n))
	s.want(401, "POST", "/v1/sessions", signInBody("ada", "wrong password"), "Authorization", "")
	s.set(func(c *api.Config) { c.AddressRate, c.KeyRate = 10, 10 })
	for range 12 {
		s.call("GET", "/v1/vms", "", "Authorization", "")
	}
	if n.strangers["sign-in"] != 1 || n.strangers["rate"] < 2 {
		t.Errorf("strangers: %v", n.strangers)
	}
	var a answer
	for range 11 {
		a = s.call("GET", "/v1/vms", "")
	}
	if got := n.last(t, a); a.status != 429 || got.By != "key:root" || got.Code != api.CodeLimit || got.Verb != "list" {
		t.Errorf("haste: %d, %+v", a.status, got)
	}
}

// TestASignInIsFoundByItsRequest: by the ID in the answer, whether it let somebody in or
// not. What somebody typed who has no account is kept nowhere.
func TestASignInIsFoundByItsRequest(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := withUsers(t, `"roles":["viewer"]`, still, audited(n))
	recorded := func(a answer) []api.Record {
		t.Helper()
		var page found
		s.want(200, "GET", "/v1/audit/records/"+a.header.Get("X-Request-Id"), "").into(t, &page)
		return page.Items
	}
	in := s.want(201, "POST", "/v1/sessions", signInBody("ada", adasPassword), "Authorization", "")
	if got := recorded(in); len(got) != 1 || got[0].Op != fsm.BeginSession.Op() || got[0].By != "user:ada" || got[0].Origin == nil || got[0].Origin.From != "127.0.0.1" {
		t.Errorf("who was let in: %+v", got)
	}
	for range 2 { // the answer was lost, and with it the secret
		s.want(201, "POST", "/v1/sessions", signInBody("ada", adasPassword), "Authorization", "", "Idempotency-Key", "again")
	}
	for name, object := range map[string]string{"ada": "ada", "tramway-olive": ""} {
		a := s.want(401, "POST", "/v1/sessions", signInBody(name, "wrong password"), "Authorization", "")
		got := n.last(t, a)
		if got.By != "" || got.Verb != "sign-in" || got.Kind != api.KindUser || got.Object != object || got.Code != api.CodeUnauthenticated ||
			got.From != "127.0.0.1" || !strings.Contains(got.Reason, "incorrect username or password") {
			t.Errorf("%s was refused: %+v", name, got)
		}
		var why api.Denial
		s.want(200, "GET", "/v1/why-denied/"+a.header.Get("X-Request-Id"), "").into(t, &why)
		if !strings.HasPrefix(why.Summary, strings.TrimSpace("sign-in as "+object)) && object != "" || !strings.Contains(why.Summary,
			"failed: ") {
			t.Errorf("it is explained with %q", why.Summary)
		}
		n.tell(s.fake)
		if got := recorded(a); len(got) != 1 || got[0].Access == nil || len(got[0].Access.Items) != 1 || got[0].Access.Items[0].Object != object {
			t.Errorf("who was refused is not in the journal: %+v", got)
		}
	}
}

// TestWhatIsSensitiveIsKept calls every route for what leaves the cluster
// or a guest, or comes in as bytes, and those must be all of them.
func TestWhatIsSensitiveIsKept(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	kept := 0
	err := s.api.Walk(func(method, path string) {
		right, _ := s.api.Right(method, path)
		if right.Verb == authz.SSH {
			right.Verb = authz.Console // as releases without that verb record it
		}
		content := strings.HasSuffix(path, "/content") || strings.HasSuffix(path, "/export")
		sensitive := right.Verb == authz.Console || right.Verb == authz.Guest || right.Verb == authz.Reveal || right.Verb == authz.Backup || content
		sensitive = sensitive || right.Verb == authz.Restore || path == "/v1/compliance/report"
		sensitive = sensitive || right.Kind == authz.KindMetrics && right.Verb == authz.Delete // it leaves no log entry
		if path == "/v1/events" {
			return // a stream without end
		}
		if right.Scope == authz.ScopePublic {
			return // it shows nothing, and who is refused there could not sign in
		}
		before := len(n.accesses)
		a := s.call(method, concrete(path), "")
		if !sensitive {
			if len(n.accesses) != before {
				t.Errorf("%s %s was kept: %+v", method, path, n.accesses[before:])
			}
			return
		}
		kept++
		got := n.last(t, a)
		decided := got.Rule == "admin" || right.Scope == authz.ScopeSelf // that handler asks the roles about each object
		if got.By != "key:root" || got.Code != "" || !decided || got.Verb != string(right.Verb) {
			t.Errorf("%s %s: kept %+v", method, path, got)
		}
	})
	if err != nil || kept < 7 {
		t.Errorf("%d routes show what is sensitive, %v", kept, err)
	}
}

func TestTheJournalIsSearched(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	ci := s.key(t, "ci", api.RoleViewer)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"), "Idempotency-Key", "made-web")
	s.want(201, "PUT", "/v1/vms/db", vmBody("db"))
	s.want(403, "DELETE", "/v1/vms/web", "", "Authorization", ci, "Idempotency-Key", "wish")
	s.want(403, "DELETE", "/v1/vms/db", "", "Authorization", ci)
	n.tell(s.fake)
	search := func(query string) (ops []string, accesses int) {
		t.Helper()
		var page found
		s.want(200, "GET", "/v1/audit?"+query, "").into(t, &page)
		for i := range page.Items {
			ops = append(ops, page.Items[i].Op)
			if page.Items[i].Access != nil {
				accesses += len(page.Items[i].Access.Items)
			}
		}
		return ops, accesses
	}
	for query, want := range map[string]struct {
		ops      []string
		accesses int
	}{
		"limit=100":                          {[]string{"cluster.init", "api_key.create", "vm.put", "vm.put", "access.note"}, 2},
		"verb=vm.put":                        {[]string{"vm.put", "vm.put"}, 0},
		"verb=put&kind=vm&object=default/db": {[]string{"vm.put"}, 0},
		"kind=vm&object=default/web":         {[]string{"vm.put", "access.note"}, 1},
		"actor=ci":                           {[]string{"access.note"}, 2},
		"actor=key:ci&request_id=wish":       {[]string{"access.note"}, 1},
		"actor=nobody":                       {nil, 0},
		"outcome=refused":                    {[]string{"access.note"}, 2},
		"outcome=forbidden&verb=delete":      {[]string{"access.note"}, 2},
		"outcome=done&actor=root":            {[]string{"vm.put", "vm.put"}, 0},
		"request_id=made-web":                {[]string{"vm.put"}, 0},
		"since=1h&verb=put":                  {[]string{"vm.put", "vm.put"}, 0},
		"since=2100-01-01T00:00:00Z":         {nil, 0},
		"limit=1&verb=put":                   {[]string{"vm.put"}, 0},
	} {
		if ops, accesses := search(query); !slices.Equal(ops, want.ops) || accesses != want.accesses {
			t.Errorf("%s: got %q and %d accesses, want %q and %d", query, ops, accesses, want.ops, want.accesses)
		}
	}
	s.auditPages(t, ci)
}

// found is a page of the journal.
type found struct {
	Items []api.Record `json:"items"`
	Next  string       `json:"next"`
}

// auditPages goes on to the next page, and looks at single records.
func (s *server) auditPages(t *testing.T, ci string) {
	t.Helper()
	for _, query := range []string{"outcome=maybe", "object=default/web", "since=yesterday"} {
		s.want(400, "GET", "/v1/audit?"+query, "")
	}
	var first, second, page found
	s.want(200, "GET", "/v1/audit?limit=1&verb=put", "").into(t, &first)
	s.want(200, "GET", "/v1/audit?verb=put&from="+first.Next, "").into(t, &second)
	if len(second.Items) != 1 || second.Items[0].Changes[1].Key != "default/db" || second.Next != "" {
		t.Errorf("the second page has %d items, next %q", len(second.Items), second.Next)
	}
	s.want(200, "GET", "/v1/audit/records/made-web", "").into(t, &page)
	if len(page.Items) != 1 || page.Items[0].Changes[1].Key != "default/web" {
		t.Errorf("the record of a request: %d items", len(page.Items))
	}
	s.want(200, "GET", "/v1/audit/records/"+u(page.Items[0].Index), "").into(t, &page)
	if len(page.Items) != 1 || page.Items[0].RequestID != "made-web" {
		t.Errorf("the record of an index: %+v", page)
	}
	s.want(404, "GET", "/v1/audit/records/made", "")
	s.want(400, "GET", "/v1/audit/records/a$b", "")
	s.want(403, "GET", "/v1/audit", "", "Authorization", ci)
	s.want(403, "GET", "/v1/audit/records/made-web", "", "Authorization", ci)
	s.want(200, "GET", "/v1/audit", "", "Authorization", s.key(t, "au", api.RoleAuditor))
}

func TestTheJournalIsTakenOutByAuditors(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	auditor := s.key(t, "au", api.RoleAuditor)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	for query, want := range map[string]string{"": "0 to 3", "?from=1": "1 to 3", "?from=1&to=2": "1 to 2", "?to=99": "0 to 3"} {
		if a := s.want(200, "GET", "/v1/audit/export"+query, "", "Authorization", auditor); string(a.body) != want+"\n" || a.header.Get("Content-Type") != "application/x-ndjson" {
			t.Errorf("%s: got %q", query, a.body)
		}
	}
	s.want(400, "GET", "/v1/audit/export?from=4", "", "Authorization", auditor)
	s.want(403, "GET", "/v1/audit/export", "", "Authorization", s.key(t, "op", api.RoleOperator))
}

func TestWhoWasRefusedLearnsWhyAndOthersDoNot(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	ci, other, auditor := s.key(t, "ci", api.RoleViewer), s.key(t, "other", api.RoleOperator), s.key(t, "au", api.RoleAuditor)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	id := s.want(403, "DELETE", "/v1/vms/web", "", "Authorization", ci).header.Get("X-Request-Id")
	why := func(key string) api.Denial {
		t.Helper()
		var d api.Denial
		s.want(200, "GET", "/v1/why-denied/"+id, "", "Authorization", key).into(t, &d)
		return d
	}
	if d := why(ci); d.Index != 0 || d.Node != "node1" || d.Summary != "key:ci may not delete vm default/web: no rule allows it" || !slices.Equal(d.Allowed, []string{"admin", "operator", "developer"}) {
		t.Errorf("before it is in the journal: %+v", d)
	}
	n.tell(s.fake)
	if d := why(auditor); d.Index == 0 || d.By != "key:ci" || d.Count != 1 {
		t.Errorf("from the journal: %+v", d)
	}
	missing := s.want(404, "GET", "/v1/why-denied/never", "", "Authorization", other)
	hidden := s.want(404, "GET", "/v1/why-denied/"+id, "", "Authorization", other)
	if a, b := missing.problem(t), hidden.problem(t); strings.Replace(b.Message, id, "never", 1) != a.Message {
		t.Errorf("what one may not see is not as what is not there: %s, %s", hidden.body, missing.body)
	}
	// A change that Apply refused is told as well.
	e := fsm.Tenants.Delete("", api.DefaultTenant, 999)
	e.By, e.RequestID = "key:root", "no-way"
	if _, err := s.Propose(t.Context(), e); api.CodeOf(err) != api.CodeConflict {
		t.Fatalf("a deletion of another revision: %v", err)
	}
	var d api.Denial
	s.want(200, "GET", "/v1/why-denied/no-way", "").into(t, &d)
	if d.Code != api.CodeConflict || !strings.Contains(d.Summary, "tenant.delete") {
		t.Errorf("refused by the state: %+v", d)
	}
}

func TestAFollowerOfChangesSeesNoAccesses(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	s.want(403, "GET", "/v1/audit", "", "Authorization", s.key(t, "ci", api.RoleViewer))
	n.tell(s.fake)
	for _, r := range s.log {
		if r.Access != nil && len(r.Changes) > 0 {
			t.Errorf("record %d would reach who follows changes: %+v", r.Index, r)
		}
	}
	if last := s.log[len(s.log)-1]; last.Access == nil || last.Chain(s.log[len(s.log)-2].Hash) != last.Hash {
		t.Errorf("the record of accesses does not continue the chain: %+v", last)
	}
}

// TestAChangeTellsWhereItCameFromAndWhyItWasAllowed: also when it is refused by
// the state, and when it is a part of an apply.
func TestAChangeTellsWhereItCameFromAndWhyItWasAllowed(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	send := s.as("ops", `"role":"operator"`)
	body := encode(t, api.Apply{Operations: []api.Operation{putNetwork("wan")}})
	for _, id := range []string{
		send(201, "PUT", "/v1/networks/lan", networkBody).header.Get("X-Request-Id"),
		send(200, "POST", "/v1/apply", body).header.Get("X-Request-Id"),
		send(404, "POST", "/v1/vms/none/start", `{}`).header.Get("X-Request-Id"),
	} {
		s.mu.Lock()
		at := slices.IndexFunc(s.log, func(r api.Record) bool { return r.RequestID == id })
		if at < 0 {
			t.Fatalf("nothing is kept of %s", id)
		}
		r := s.log[at]
		s.mu.Unlock()
		if o := r.Origin; o == nil || o.From != "127.0.0.1" || !slices.Equal(o.Roles, []string{api.RoleOperator}) || o.Rule == "" {
			t.Errorf("%s by %s came from %+v", r.Op, r.By, r.Origin)
		}
	}
	var page struct{ Items []api.Record }
	s.want(200, "GET", "/v1/audit?control=nist-800-53:CM-3", "").into(t, &page)
	if len(page.Items) != 3 || page.Items[0].Changes[0].Key != "default/lan" || page.Items[0].Origin.From != "127.0.0.1" {
		t.Errorf("evidence of changes: %+v", page.Items)
	}
	if p := s.want(400, "GET", "/v1/audit?control=nist:CM-3", "").problem(t); p.Field != "control" || !strings.Contains(p.Allowed, "pci-dss:10.2.1.5") {
		t.Errorf("got %+v", p)
	}
}

// TestWhyDeniedNamesNoRoleThatTheListHides: to who administers a tenant, the cluster's own
// roles are not there.
func TestWhyDeniedNamesNoRoleThatTheListHides(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newTenants(t, audited(n))
	s.want(201, "PUT", "/v1/users/chief", `{"roles":["admin"],"tenants":["shop"]}`)
	chief := s.as("chief", `"role":"admin","owner":"chief"`)
	rule := `"rules":[{"verbs":["update"],"kinds":["config"]}]`
	s.want(201, "PUT", "/v1/roles/of-cluster", `{`+rule+`}`)
	s.want(201, "PUT", "/v1/roles/of-shop", `{"tenants":["shop"],`+rule+`}`)
	s.want(201, "PUT", "/v1/roles/of-lab", `{"tenants":["lab"],`+rule+`}`)
	id := chief(403, "PUT", "/v1/config/cluster", `{}`).header.Get("X-Request-Id")
	var d api.Denial
	chief(200, "GET", "/v1/why-denied/"+id, "").into(t, &d)
	if slices.Contains(d.Allowed, "of-cluster") || slices.Contains(d.Allowed, "of-lab") {
		t.Errorf("told of %v", d.Allowed)
	}
	s.want(200, "GET", "/v1/why-denied/"+id, "").into(t, &d)
	if !slices.Contains(d.Allowed, "of-cluster") {
		t.Errorf("an administrator of the cluster is told of %v", d.Allowed)
	}
}
