package httpd_test

import (
	"context"
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// vault seals by keeping the value to itself.
type vault struct {
	values map[string][]byte
	last   string // key that was sealed last
	closed bool
}

func (v *vault) Seal(_ context.Context, key, _ string, value []byte) (fsm.SecretStore, error) {
	v.values[key], v.last = value, key
	return fsm.SecretStore{Ciphertext: []byte("sealed" + httpd.HashSecret(string(value))), DataKey: []byte("key"), KeyID: "k"}, nil
}

func (v *vault) Open(key string) ([]byte, uint64, error) {
	if v.closed {
		return nil, 0, api.Errorf(api.CodeUnavailable, "no keys")
	}
	return v.values[key], 7, nil
}

const planted = "CANARY-granite-ferry"

var plantedBody = `{"value":"` + base64.StdEncoding.EncodeToString([]byte(planted)) + `","description":"of the database"}`

func withVault(t *testing.T) (*server, *vault, *notebook) {
	v, notes := &vault{values: map[string][]byte{}}, &notebook{}
	return newServer(t, func(c *httpd.Config) { c.Secrets, c.Audit = v, notes }), v, notes
}

func TestTheValueOfASecretIsShownWhereItIsAskedForAndNowhereElse(t *testing.T) {
	t.Parallel()
	s, v, notes := withVault(t)
	if a := s.want(200, "PUT", "/v1/secrets/db.root/value?plan=true", plantedBody); len(v.values) != 0 || !strings.Contains(string(a.body), "of the database") || strings.Contains(string(a.body), "ciphertext") {
		t.Errorf("the plan seals, or does not tell: %s", a.body)
	}
	s.want(200, "PUT", "/v1/secrets/db.root/value", plantedBody)
	s.want(409, "PUT", "/v1/secrets/db.root/value", plantedBody, "If-None-Match", "*")
	s.want(409, "PUT", "/v1/secrets/db.root/value", plantedBody, "If-Match", `"1"`)
	s.want(200, "PUT", "/v1/secrets/db.root/value", plantedBody, "If-Match", s.tag("/v1/secrets/db.root"))
	var row api.Secret
	if s.want(200, "GET", "/v1/secrets/db.root", "").into(t, &row); row.Version != 2 || row.SizeBytes != int64(len(planted)) || row.By == "" {
		t.Errorf("got %+v", row)
	}
	for _, path := range []string{"/v1/secrets", "/v1/secrets/db.root", "/v1/history/secret/db.root", "/v1/audit?limit=1000"} {
		body := string(s.want(200, "GET", path, "").body)
		for _, word := range []string{planted, base64.StdEncoding.EncodeToString([]byte(planted)), "c2VhbGVk", `"ciphertext"`} {
			if strings.Contains(body, word) {
				t.Errorf("%s shows %q", path, word)
			}
		}
	}
	var value api.SecretValue
	if s.want(200, "GET", "/v1/secrets/db.root/value", "").into(t, &value); string(value.Value) != planted {
		t.Error("the value is another")
	}
	if !notes.has(func(a api.Access) bool { return a.Verb == "reveal" && a.Object == "default/db.root" && a.Code == "" }) {
		t.Error("the journal does not learn who was shown the value")
	}
	v.closed = true
	if p := s.want(503, "GET", "/v1/secrets/db.root/value", "").problem(t); !strings.Contains(p.Next, "voter") {
		t.Errorf("on a node without keys: %+v", p)
	}
	for _, wrong := range []string{`{}`, `{"value":""}`, `{"value":"?"}`, `{"value":"eA==","tenant":"x"}`, `{"value":"` + base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", api.SecretValueMax+1))) + `"}`} {
		s.want(400, "PUT", "/v1/secrets/db.root/value", wrong)
	}
	for _, name := range []string{"DB", "a..b", "a.b.c.d.e", ".a", strings.Repeat("a", 64)} {
		s.want(400, "PUT", "/v1/secrets/"+name+"/value", plantedBody)
	}
	s.want(404, "GET", "/v1/secrets/nowhere/value", "")
	s.want(404, "DELETE", "/v1/secrets/nowhere", "")
	s.want(204, "DELETE", "/v1/secrets/db.root", "")
	s.want(404, "GET", "/v1/secrets/db.root/value", "")
	for sealed := range fsm.SealedSecrets.All(s.f.Read()) {
		if sealed.Expires.IsZero() {
			t.Errorf("the sealed value %s is left, and never expires", sealed.Name)
		}
	}
}

const secretRole = `{"inherits":["viewer"],"rules":[{"verbs":["create","update"],"kinds":["vm"]},{"verbs":["reveal"],"kinds":["secret"],"names":["app.*"]}]}`

func TestWhoMaySeeASecretIsSaidByNameAndWhoMayNotPutsItInNoVM(t *testing.T) {
	t.Parallel()
	s, _, notes := withVault(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/roles/app", secretRole)
	for _, name := range []string{"app.key", "db.root"} {
		s.want(200, "PUT", "/v1/secrets/"+name+"/value", plantedBody)
	}
	app := s.as("app", `"role":"app"`)
	app(200, "GET", "/v1/secrets/app.key/value", "")
	app(403, "GET", "/v1/secrets/db.root/value", "")
	app(403, "PUT", "/v1/secrets/app.key/value", plantedBody)
	if !notes.has(func(a api.Access) bool {
		return a.Verb == "reveal" && a.Object == "default/db.root" && a.Code == api.CodeForbidden
	}) {
		t.Error("the refusal is not kept")
	}
	with := func(secret string) string {
		return strings.Replace(vmBody("web"), `{`, `{"cloud_init":{"users":[{"name":"u","password_hash_secret":"`+secret+`"}]},`, 1)
	}
	app(403, "POST", "/v1/vms", with("db.root"))
	app(403, "POST", "/v1/vms?plan=true", with("db.root"))
	app(403, "POST", "/v1/apply", `{"operations":[{"op":"vm.put","body":`+strings.Replace(with("db.root"), `{`, `{"tenant":"default",`, 1)+`}]}`)
	app(201, "POST", "/v1/vms", with("app.key"))
	if p := s.want(400, "POST", "/v1/vms", strings.Replace(with("none"), `"web"`, `"web2"`, 1)).problem(t); !strings.Contains(p.Message, "none") || p.Field != "cloud_init.users[0].password_hash_secret" {
		t.Errorf("a secret that is missing: %+v", p)
	}
	s.want(409, "DELETE", "/v1/secrets/app.key", "") // the VM refers to it
	other := s.as("other", `"role":"developer","tenants":["shop"]`)
	hidden, absent := other(404, "GET", "/v1/secrets/db.root/value", ""), other(404, "GET", "/v1/secrets/nowhere/value", "")
	if strings.ReplaceAll(hidden.problem(t).Detail, "db.root", "nowhere") != absent.problem(t).Detail {
		t.Errorf("a hidden secret answers %s, a missing one %s", hidden.body, absent.body)
	}
	other(200, "PUT", "/v1/secrets/db.root/value?tenant=shop", plantedBody)
	if body := string(other(200, "GET", "/v1/secrets?tenant=*", "").body); strings.Contains(body, "app.key") {
		t.Errorf("secrets of others: %s", body)
	}
	viewer := s.as("viewer", `"role":"viewer"`)
	viewer(200, "GET", "/v1/secrets", "")
	viewer(403, "GET", "/v1/secrets/app.key/value", "")
	s.want(409, "DELETE", "/v1/tenants/shop", "", "If-Match", "*")
}

// has reports whether something was kept that is so.
func (n *notebook) has(so func(api.Access) bool) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.ContainsFunc(n.accesses, so)
}

func TestARetryGeneratesNoFurtherValue(t *testing.T) {
	t.Parallel()
	s, _, _ := withVault(t)
	generate := func(name, id string, wantVersion uint64) {
		t.Helper()
		var row api.Secret
		s.want(200, "PUT", "/v1/secrets/"+name+"/value", `{"generate":true}`, "Idempotency-Key", id).into(t, &row)
		if row.Version != wantVersion {
			t.Errorf("secret %s has version %d after request %s, want %d", name, row.Version, id, wantVersion)
		}
	}
	generate("token", "one", 1)
	generate("token", "one", 1)
	generate("token", "two", 2)
	generate("other", "two", 1)

	// A retry of a refused request must not look like a success.
	refused := []string{"Idempotency-Key", "three", "If-None-Match", "*"}
	s.want(409, "PUT", "/v1/secrets/token/value", `{"generate":true}`, refused...)
	s.want(422, "PUT", "/v1/secrets/token/value", `{"generate":true}`, refused...)
}
