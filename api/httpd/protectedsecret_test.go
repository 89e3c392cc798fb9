package httpd_test

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func vmWithSecret(name, secret string) string {
	return fmt.Sprintf(`{"name":%q,"tenant":"default","cpus":1,"memory_bytes":134217728,
		"cloud_init":{"files":[{"path":"/x","content_secret":%q}]}}`, name, secret)
}

// cannotReach tries every way to the value of a secret of the default tenant.
func (ask asker) cannotReach(t *testing.T, name, reason string) {
	t.Helper()
	path := "/v1/secrets/" + name
	for _, call := range [][3]string{
		{"GET", path + "/value", ""},
		{"PUT", path + "/value", plantedBody},
		{"PUT", path + "/value", `{"generate":true}`},
		{"PUT", path + "/metadata", `{"description":"mine"}`},
		{"PUT", path + "/rotation", `{"cron":"0 3 * * *"}`},
		{"DELETE", path, ""},
		{"POST", "/v1/vms", vmWithSecret("reader", name)},
		{"POST", "/v1/apply", onePut(api.KindVM, vmWithSecret("reader", name))},
		{"PUT", "/v1/secret_hooks/reader", fmt.Sprintf(`{"secrets":["*"],"url":"https://hook.example/x","sign_with":%q}`, name)},
		{"PUT", "/v1/jobs/reader", fmt.Sprintf(`{"guest":{"vms":{"a":"b"},"command":["env"],"env_secrets":{"X":%q}}}`, name)},
	} {
		if got := ask(403, call[0], call[1], call[2]); !strings.Contains(string(got.body), reason) {
			t.Errorf("%s %s does not say %q: %s", call[0], call[1], reason, got.body)
		}
	}
	var p api.Permission
	if ask(200, "GET", "/v1/can-i?verb=reveal&kind=secret&name="+name, "").into(t, &p); p.Allowed {
		t.Errorf("can-i allows %s", name)
	}
}

func TestASecretNeedsThePermissionToChangeItsUsers(t *testing.T) {
	t.Parallel()
	s, _, _ := withVault(t)
	for _, name := range []string{"ops.s3", "ops.chat", "app.own"} {
		s.want(200, "PUT", "/v1/secrets/"+name+"/value", plantedBody)
	}
	s.want(201, "PUT", "/v1/backup_stores/far", `{"url":"s3://s3.example/bucket","credential":"ops.s3"}`)
	s.want(201, "PUT", "/v1/receivers/chat", `{"type":"slack","url_secret":"ops.chat"}`)
	s.want(201, "POST", "/v1/vms", vmWithSecret("web", "app.own"))
	developer := asker(s.as("dev", `"role":"developer","tenants":["default"]`))
	operator := asker(s.as("op", `"role":"operator"`))

	developer.cannotReach(t, "ops.s3", "an object of kind backup_store uses it")
	developer.cannotReach(t, "ops.chat", "uses it")
	asker(s.as("tenant-admin", `"role":"admin","tenants":["default"]`)).cannotReach(t, "ops.s3", "uses it")
	operator.cannotReach(t, "ops.s3", "backup_store far uses it")
	operator(403, "PUT", "/v1/receivers/mine", `{"type":"slack","url_secret":"ops.s3"}`)
	operator(403, "POST", "/v1/api_keys", `{"name":"k","role":"operator","into":"ops/s3"}`)

	operator(200, "GET", "/v1/secrets/ops.chat/value", "")
	s.want(200, "GET", "/v1/secrets/ops.s3/value", "")
	developer(200, "GET", "/v1/secrets/ops.s3", "")
	developer(200, "GET", "/v1/secrets/app.own/value", "")
	developer(200, "PUT", "/v1/secrets/app.own/value", plantedBody)
	s.asRole("keeper", `{"rules":[{"verbs":["*"],"kinds":["secret"]}]}`)(200, "GET", "/v1/secrets/app.own/value", "")

	s.want(204, "DELETE", "/v1/receivers/chat", "", "If-Match", "*")
	developer(200, "GET", "/v1/secrets/ops.chat/value", "")
}

func TestAStoredKeyNeedsItsPermissions(t *testing.T) {
	t.Parallel()
	s, v, _ := withVault(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	for name, reach := range map[string]string{"robot": `"role":"admin"`, "wide": `"role":"developer"`,
		"shop": `"role":"developer","tenants":["shop"]`, "peer": `"role":"developer","tenants":["default"]`} {
		s.want(201, "POST", "/v1/api_keys", fmt.Sprintf(`{"name":%q,"into":"keys/%[1]s",%s}`, name, reach))
	}
	developer := asker(s.as("dev", `"role":"developer","tenants":["default"]`))
	for _, name := range []string{"keys.robot", "keys.wide", "keys.shop"} {
		developer.cannotReach(t, name, "holds an API key")
	}
	developer(200, "GET", "/v1/secrets/keys.peer/value", "")
	s.want(200, "GET", "/v1/secrets/keys.wide/value", "", "Authorization", "Bearer "+string(v.values["default/keys.wide"]))
	s.want(200, "POST", "/v1/api_keys/robot/rotate", "")
	developer(403, "GET", "/v1/secrets/keys.robot/value", "")

	const limited = `{"inherits":["developer"],"rules":[{"effect":"deny","verbs":["delete"],"kinds":["vm"]}]}`
	s.asRole("limited", limited)(403, "GET", "/v1/secrets/keys.peer/value", "")
}

func TestAPathInASecretStoreIsProtectedUnderEveryName(t *testing.T) {
	t.Parallel()
	s, _, _ := withVault(t)
	for _, store := range []string{"vault", "alias"} {
		s.want(201, "PUT", "/v1/secret_stores/"+store, `{"address":"https://vault.example","auth":{"method":"token","file":"token"}}`)
	}
	s.want(201, "PUT", "/v1/receivers/chat", `{"type":"slack","url_secret":"vault/ops/chat#url"}`)
	s.want(201, "POST", "/v1/api_keys", `{"name":"robot","role":"admin","into":"vault/ops/robot#key"}`)
	developer := s.as("dev", `"role":"developer","tenants":["default"]`)
	for _, secret := range []string{"vault/ops/chat#url", "vault/ops/chat#old", "alias/ops/chat#url", "vault/ops/robot#key"} {
		developer(403, "POST", "/v1/vms", vmWithSecret("reader", secret))
	}
	developer(201, "POST", "/v1/vms", vmWithSecret("reader", "vault/ops/chatter#url"))
}

func TestAVMLosesASecretThatBecomesProtected(t *testing.T) {
	t.Parallel()
	for secret, protector := range map[string][2]string{
		"ops.chat":           {"/v1/receivers/chat", `{"type":"slack","url_secret":"ops.chat"}`},
		"vault/ops/chat#old": {"/v1/receivers/chat", `{"type":"slack","url_secret":"vault/ops/chat#url"}`},
	} {
		s, _, _ := withVault(t)
		s.want(201, "PUT", "/v1/secret_stores/vault", `{"address":"https://vault.example","auth":{"method":"token","file":"token"}}`)
		s.want(200, "PUT", "/v1/secrets/ops.chat/value", plantedBody)
		developer := s.as("dev", `"role":"developer"`)
		developer(201, "POST", "/v1/vms", vmWithSecret("early", secret))
		expect := func(when, vm string, want bool) {
			t.Helper()
			view := s.f.Read()
			if got := fsm.WithholdsSecret(view, fsm.VMs.Get(view, "default/"+vm), secret); got != want {
				t.Errorf("%s, %s is withheld from %s: %v", when, secret, vm, got)
			}
		}
		expect("at first", "early", false)
		if plan := s.want(200, "PUT", protector[0]+"?plan=true", protector[1]); !strings.Contains(string(plan.body), "secret_withheld") {
			t.Errorf("the plan does not name the VM: %s", plan.body)
		}
		s.want(201, "PUT", protector[0], protector[1])
		expect("once it is protected", "early", true)
		developer(200, "PATCH", "/v1/vms/early", `{"description":"edited"}`)
		s.want(200, "PATCH", "/v1/vms/early", `{"description":"edited by an admin"}`)
		expect("after edits", "early", true)

		s.want(201, "POST", "/v1/vms", vmWithSecret("trusted", secret))
		s.want(200, "PATCH", protector[0], `{"description":"edited"}`)
		expect("when an admin adds it", "trusted", false)
		files := fmt.Sprintf(`{"cloud_init":{"files":[{"path":"/x","content_secret":%q}]}}`, secret)
		developer(200, "PATCH", "/v1/vms/early", `{"cloud_init":null}`)
		developer(403, "PATCH", "/v1/vms/early", files)
		s.want(200, "PATCH", "/v1/vms/early", files)
		expect("when an admin adds it again", "early", false)

		s.want(204, "DELETE", "/v1/vms/early", "", "If-Match", "*")
		for item := range fsm.Trash.All(s.f.Read()) {
			s.want(200, "POST", "/v1/trash/"+item.Name+"/restore", "{}")
		}
		expect("when an admin restores it", "early", true)
	}
}

// The protection follows the declared references, so a field that takes a secret needs one.
func TestEveryKindThatTakesASecretDeclaresTheReference(t *testing.T) {
	t.Parallel()
	isSecret := func(r fsm.Reference) bool { return r.Kind == api.KindSecret }
	for _, table := range fsm.Tables() {
		kind, known := api.LookupKind(table.Kind())
		if known && kind.UserEdits && takesSecret(reflect.TypeOf(kind.New())) && !slices.ContainsFunc(table.ReferenceFields(), isSecret) {
			t.Errorf("kind %s takes a secret, and declares no reference", kind.Name)
		}
	}
}

func takesSecret(t reflect.Type) bool {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice {
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct {
		return false
	}
	for f := range t.Fields() {
		named := strings.HasSuffix(f.Name, "Secret") && f.Type.Kind() == reflect.String
		if f.IsExported() && (named || strings.HasPrefix(f.Tag.Get("hcl"), "secret") || takesSecret(f.Type)) {
			return true
		}
	}
	return false
}
