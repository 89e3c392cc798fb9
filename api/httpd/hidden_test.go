package httpd_test

import (
	"bytes"
	"fmt"
	"maps"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

// Names of one length: an object that the caller may not see, and none.
const (
	hiddenName = "theirs"
	absentName = "nobody"
)

// withHidden is a server with an object of every kind of tenants, in a tenant of its own.
func withHidden(t *testing.T) *server {
	t.Helper()
	s := newServer(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/vms/"+hiddenName, vmBody(hiddenName))
	s.want(201, "PUT", "/v1/networks/"+hiddenName, networkBody)
	s.want(201, "PUT", "/v1/firewalls/"+hiddenName, `{}`)
	s.want(201, "PUT", "/v1/volumes/"+hiddenName, `{"pool":"local","size_bytes":1073741824}`)
	s.want(201, "PUT", "/v1/images/"+hiddenName, `{"format":"raw","size_bytes":1048576,"sha256":"`+strings.Repeat("ab", 32)+`"}`)
	s.runOn(api.Key(api.DefaultTenant, hiddenName))
	s.snapshotsOf(hiddenName, hiddenName)
	s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: hiddenName, SizeBytes: 1, Ciphertext: []byte("x"), DataKey: []byte("y"), KeyID: "k"}))
	return s
}

// TestWhatIsHiddenAnswersAsWhatIsMissing asks every route about an object of another
// tenant and about none. Code, body and headers are the same, and so is the work, by
// which the time could tell them apart: times themselves say nothing on a busy
// machine. It runs alone, since it counts allocations.
func TestWhatIsHiddenAnswersAsWhatIsMissing(t *testing.T) {
	s := withHidden(t)
	var made api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"admin","tenants":["shop"]}`).into(t, &made)
	compared := map[string]int{}
	err := s.api.Walk(func(method, path string) {
		right, _ := s.api.Right(method, path)
		kind, known := api.LookupKind(right.Kind)
		if !known || !kind.TenantScope || !strings.HasPrefix(path, "/v1/"+kind.Plural+"/{name}") {
			return
		}
		if authz.AdminsOnly(right.Verb, right.Kind) {
			return // refused before the object is looked up
		}
		compared[kind.Name]++
		s.sameAnswer(t, made.Key, method, path)
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, k := range api.Kinds() {
		if k.TenantScope && compared[k.Name] == 0 {
			t.Errorf("no route of kind %s was asked", k.Name)
		}
	}
}

func (s *server) sameAnswer(t *testing.T, key, method, path string) {
	t.Helper()
	ask := func(name string) (answer string, asked int64, allocated float64) {
		one := func() *httptest.ResponseRecorder {
			r := httptest.NewRequest(method, strings.NewReplacer("{name}", name, "{snapshot}", name).Replace(path)+"?tenant=default", strings.NewReader("{}"))
			r.Header.Set("Authorization", "Bearer "+key)
			r.Header.Set("Content-Type", "application/json")
			r.Header.Set("If-Match", "*")
			w := httptest.NewRecorder()
			s.api.ServeHTTP(w, r)
			return w
		}
		before := s.asked.Load()
		w := one()
		asked = s.asked.Load() - before
		allocated = testing.AllocsPerRun(20, func() { one() })
		header := maps.Clone(w.Header())
		id := header.Get("X-Request-Id")
		header.Del("X-Request-Id")
		body := bytes.ReplaceAll(bytes.ReplaceAll(w.Body.Bytes(), []byte(id), nil), []byte(name), nil)
		return fmt.Sprintf("%d %v %s", w.Code, header, body), asked, allocated
	}
	hidden, hiddenAsked, hiddenAllocated := ask(hiddenName)
	absent, absentAsked, absentAllocated := ask(absentName)
	if hidden != absent || !strings.HasPrefix(hidden, "404 ") {
		t.Errorf("%s %s: hidden: %s\nmissing: %s", method, path, hidden, absent)
	}
	few := max(3, absentAllocated/20) // of what the runtime and the journal of refusals do by chance
	if hiddenAsked != absentAsked || hiddenAllocated > absentAllocated+few || absentAllocated > hiddenAllocated+few {
		t.Errorf("%s %s: hidden asks the leader %d times and allocates %v times, missing %d and %v", method, path, hiddenAsked, hiddenAllocated, absentAsked, absentAllocated)
	}
}
