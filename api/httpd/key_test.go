package httpd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// TestListsShowWhenAndFromWhereAKeyWasUsed: and nodes tell of it no oftener than
// it is worth.
func TestListsShowWhenAndFromWhereAKeyWasUsed(t *testing.T) {
	t.Parallel()
	n := &notebook{}
	s := newServer(t, audited(n))
	ci := s.key(t, "ci", api.RoleViewer)
	shown := func() (k api.APIKey) {
		t.Helper()
		var one api.APIKey
		var all struct{ Items []api.APIKey }
		s.want(200, "GET", "/v1/api_keys/ci", "").into(t, &one)
		s.want(200, "GET", "/v1/api_keys", "").into(t, &all)
		if all.Items[0].Name != "ci" || !all.Items[0].LastUsed.Equal(one.LastUsed) || all.Items[0].LastFrom != one.LastFrom || one.Hash != "" {
			t.Errorf("the list has %+v, the object is %+v", all.Items[0], one)
		}
		return one
	}
	told := func(ago time.Duration, from string) {
		t.Helper()
		s.do(fsm.UseKeys.Entry(fsm.KeysUsed{Node: "node1", Uses: []api.KeyUse{{Meta: api.Meta{Name: "ci"}, At: time.Now().Add(-ago).UTC(), From: from}}}))
	}
	noted := func(when string, want bool) {
		t.Helper()
		n.mu.Lock()
		n.uses = nil
		n.mu.Unlock()
		s.want(200, "GET", "/v1/vms", "", "Authorization", ci)
		n.mu.Lock()
		defer n.mu.Unlock()
		if got := len(n.uses) > 0; got != want {
			t.Errorf("%s: a use is told of: %v, want %v", when, got, want)
		}
		if want && (n.uses[0].Name != "ci" || n.uses[0].From != "127.0.0.1" || n.uses[0].At.IsZero()) {
			t.Errorf("%s: told of %+v", when, n.uses[0])
		}
	}
	if k := shown(); !k.LastUsed.IsZero() || k.LastFrom != "" {
		t.Errorf("a key that nobody used: %+v", k)
	}
	noted("at first", true)
	told(3*time.Hour, "192.0.2.7")
	if k := shown(); time.Since(k.LastUsed) < 2*time.Hour || k.LastFrom != "192.0.2.7" {
		t.Errorf("got %+v", k)
	}
	noted("after hours", true)
	told(0, "192.0.2.7")
	noted("just now from elsewhere", false)
	told(-time.Hour, "127.0.0.1") // as of now: no clock goes ahead
	noted("just now from here", false)
}

// keyAs is the header that names a key as it is now.
func (s *server) keyAs(name string) []string {
	if k := fsm.APIKeys.Get(s.f.Read(), name); k != nil {
		return []string{"If-Match", fmt.Sprintf(`"%d"`, k.Modified)}
	}
	return nil
}

// TestNoChangeOfAKeyOverwritesAnother that its sender has not seen.
func TestNoChangeOfAKeyOverwritesAnother(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.key(t, "ci", api.RoleDeveloper)
	s.want(201, "PUT", "/v1/roles/keeper", `{"inherits":["viewer"],"rules":[{"verbs":["*"],"kinds":["api_key"]}]}`)
	keeper := s.as("keeper", `"role":"keeper"`)
	s.as("other", `"role":"keeper"`)
	for name, send := range map[string]func(int, string, string, string, ...string) answer{"ci": s.want, "other": keeper} {
		path, seen := "/v1/api_keys/"+name, s.keyAs(name)
		if tag := s.want(200, "GET", path, "").header.Get("ETag"); tag != seen[1] {
			t.Errorf("it is shown as %s and is %s", tag, seen[1])
		}
		once := append([]string{"Idempotency-Key", "once-" + name}, seen...)
		first := send(200, "PUT", path, `{"addresses":["127.0.0.0/8"]}`, once...)
		if p := send(409, "PUT", path, `{"rate":7}`, seen...).problem(t); !strings.Contains(p.Detail, "is at revision") ||
			!strings.Contains(p.Next, "reload it") {
			t.Errorf("got %+v", p)
		}
		send(409, "PUT", path+"?plan=true", `{"rate":7}`, seen...)
		send(200, "PUT", path, `{"addresses":["127.0.0.0/8"]}`, once...) // its answer was lost
		if p := send(428, "PUT", path, `{"rate":7}`).problem(t); !strings.Contains(p.Allowed, first.header.Get("ETag")) {
			t.Errorf("without a revision: %+v", p)
		}
		send(409, "PUT", path, `{"rate":7}`, "If-Match", fmt.Sprintf(`"%d"`, s.f.Index()+1)) // which nobody can have seen
		send(400, "PUT", path, `{"rate":7}`, "If-Match", "*")
		send(200, "PUT", path, fmt.Sprintf(`{"rate":7,"modified":%d}`, fsm.APIKeys.Get(s.f.Read(), name).Modified))
		if k := fsm.APIKeys.Get(s.f.Read(), name); k.Rate != 7 || len(k.Addresses) != 1 {
			t.Errorf("got %+v", k)
		}
	}
}

// TestAKeyIsNarrowedWhileItsSecretStays, by whoever could have made it as it was and
// as it becomes, and by nobody beyond that.
func TestAKeyIsNarrowedWhileItsSecretStays(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	ci := s.key(t, "ci", api.RoleDeveloper)
	s.want(201, "PUT", "/v1/networks/before", networkBody, "Authorization", ci)
	s.want(200, "PUT", "/v1/api_keys/ci?plan=true", `{"role":"viewer"}`, s.keyAs("ci")...)
	s.want(200, "PUT", "/v1/api_keys/ci", `{"role":"viewer"}`, s.keyAs("ci")...)
	s.want(403, "PUT", "/v1/networks/after", networkBody, "Authorization", ci)
	s.want(200, "GET", "/v1/networks", "", "Authorization", ci)
	var k api.APIKey
	s.want(200, "PUT", "/v1/api_keys/ci", `{"tenants":["shop"]}`, s.keyAs("ci")...).into(t, &k)
	if k.Role != api.RoleViewer || len(k.Tenants) != 1 || k.Hash != "" {
		t.Errorf("got %+v", k)
	}
	s.want(403, "GET", "/v1/nodes", "", "Authorization", ci)
	s.want(200, "PUT", "/v1/api_keys/ci", `{"addresses":["192.0.2.0/24"]}`, s.keyAs("ci")...)
	s.want(403, "GET", "/v1/networks?tenant=shop", "", "Authorization", ci)
	s.want(200, "PUT", "/v1/api_keys/ci", `{"any_address":true,"all_tenants":true}`, s.keyAs("ci")...)
	s.want(200, "GET", "/v1/nodes", "", "Authorization", ci)
	s.want(400, "PUT", "/v1/api_keys/ci", `{"addresses":["here"]}`, s.keyAs("ci")...)
	s.want(400, "PUT", "/v1/api_keys/ci", `{"role":"nobody"}`, s.keyAs("ci")...)
	s.want(404, "PUT", "/v1/api_keys/none", `{"role":"viewer"}`, s.keyAs("none")...)

	s.want(201, "PUT", "/v1/roles/keeper", `{"rules":[{"verbs":["*"],"kinds":["api_key"]}]}`)
	keeper := s.as("keeper", `"role":"keeper"`)
	s.as("other", `"role":"keeper"`)
	keeper(403, "PUT", "/v1/api_keys/ci", `{"role":"keeper"}`, s.keyAs("ci")...)                          // which may more
	keeper(403, "PUT", "/v1/api_keys/other", `{"role":"admin"}`, s.keyAs("other")...)                     // as may become
	keeper(403, "PUT", "/v1/api_keys/keeper", `{"any_address":true}`, s.keyAs("keeper")...)               // itself
	keeper(200, "PUT", "/v1/api_keys/other", `{"addresses":["192.0.2.0/24"]}`, s.keyAs("other")...)       // as a new one could be
	if a := s.call("PUT", "/v1/api_keys/root", `{"role":"viewer"}`, s.keyAs("root")...); a.status < 400 { // the last that opens everything
		t.Errorf("the admin's key became less: %s", a.body)
	}
}

// TestAKeyDoesNotFollowItsOwnerElsewhere: without tenants of its own it has those of now.
func TestAKeyDoesNotFollowItsOwnerElsewhere(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/users/bob", `{"roles":["viewer"],"tenants":["shop"]}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"viewer","owner":"bob"}`)
	var k api.APIKey
	s.want(200, "PUT", "/v1/api_keys/ci", `{"all_tenants":true}`, s.keyAs("ci")...).into(t, &k)
	if !slices.Equal(k.Tenants, []string{"shop"}) {
		t.Errorf("it works in %v", k.Tenants)
	}
}

func TestAKeyCanHaveARateOfItsOwn(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	var slow api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"slow","role":"viewer","rate":12}`).into(t, &slow)
	s.want(400, "POST", "/v1/api_keys", fmt.Sprintf(`{"name":"fast","role":"viewer","rate":%d}`, api.RateMax+1))
	for range 12 {
		s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+slow.Key)
	}
	s.limited(s.call("GET", "/v1/vms", "", "Authorization", "Bearer "+slow.Key), "12 per minute")
	s.want(200, "GET", "/v1/vms", "") // others go on
	s.set(func(c *api.Config) { c.KeyRate = 10 })
	var wide api.ShownSecret
	s.want(201, "POST", "/v1/api_keys", `{"name":"wide","role":"viewer","rate":5000}`).into(t, &wide)
	for range 10 {
		s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+wide.Key)
	}
	s.limited(s.call("GET", "/v1/vms", "", "Authorization", "Bearer "+wide.Key), "10 per minute")
}

// TestAKeyThatDoesNotExpireStaysSo when it gets a new secret, unless somebody says otherwise.
func TestAKeyThatDoesNotExpireStaysSo(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	ends := func(name string) time.Time { return fsm.APIKeys.Get(s.State().Read(), name).Expires }
	s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"viewer","forever":true}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"short","role":"viewer"}`)
	for _, name := range []string{"ci", "short"} {
		s.want(200, "POST", "/v1/api_keys/"+name+"/rotate", "")
	}
	if !ends("ci").IsZero() || ends("short").IsZero() {
		t.Errorf("they end %v and %v", ends("ci"), ends("short"))
	}
	s.want(200, "POST", "/v1/api_keys/ci/rotate", `{"expires":"`+time.Now().Add(time.Hour).UTC().Format(time.RFC3339)+`"}`)
	if ends("ci").IsZero() {
		t.Error("it does not expire, and was to")
	}
}

// TestAKeyThatGoesIntoASecretIsShownToNobody: neither when it is made nor when it
// is rotated before its time.
func TestAKeyThatGoesIntoASecretIsShownToNobody(t *testing.T) {
	t.Parallel()
	s, v, _ := withVault(t)
	made := s.want(201, "POST", "/v1/api_keys", `{"name":"ci","role":"viewer","into":"ops/ci"}`)
	first := string(v.values["default/ops.ci"])
	s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+first)
	rotated := s.want(200, "POST", "/v1/api_keys/ci/rotate", "")
	second := string(v.values["default/ops.ci"])
	for _, key := range []string{first, second} {
		s.want(200, "GET", "/v1/vms", "", "Authorization", "Bearer "+key) // the first one for seven days more
	}
	if first == second {
		t.Error("it is the same key")
	}
	for _, a := range []answer{made, rotated} {
		if strings.Contains(string(a.body), "dvk_") || !strings.Contains(string(a.body), `"into":"default/ops.ci"`) {
			t.Errorf("got %s", a.body)
		}
	}
	s.want(201, "PUT", "/v1/secret_stores/vault", `{"address":"https://vault.example","auth":{"method":"token","file":"token"}}`)
	outside := s.want(201, "POST", "/v1/api_keys", `{"name":"out","role":"viewer","into":"vault/ops/ci#key"}`) // the leader puts it there
	again := s.want(200, "POST", "/v1/api_keys/out/rotate", `{"overlap_seconds":60}`)
	if k := fsm.APIKeys.Get(s.State().Read(), "out"); !k.Wanted || k.Overlap != time.Minute || strings.Contains(string(outside.body)+string(again.body), "dvk_") {
		t.Errorf("got %s, %s and %+v", outside.body, again.body, k)
	}
	s.want(400, "POST", "/v1/api_keys", `{"name":"astray","role":"viewer","into":"vault/../ci#key"}`)
	s.want(400, "POST", "/v1/api_keys", `{"name":"never","role":"viewer","into":"ops/never","forever":true}`)
	s.want(400, "POST", "/v1/api_keys", `{"name":"lost","role":"viewer","into_tenant":"default"}`)
	s.want(201, "PUT", "/v1/roles/maker", `{"rules":[{"verbs":["*"],"kinds":["api_key"]}]}`)
	s.want(404, "POST", "/v1/api_keys", `{"name":"sly","role":"maker","into":"ops/ci"}`, "Authorization", s.key(t, "maker", "maker"))
}
