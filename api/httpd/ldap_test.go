package httpd_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

const (
	ldapPath = "/v1/ldap_providers/corp"
	ldapBody = `{"urls":["ldaps://dc.invalid"],"schema":"openldap","base":"dc=corp","bind_dn":"cn=reader","bind_secret":"ldap",` +
		`"grants":[{"group":"cn=ops,dc=corp","roles":["viewer"]}]}`
)

func withBindSecret(t *testing.T) *server {
	s := newServer(t)
	s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: "ldap", SizeBytes: 1, Ciphertext: []byte("x"),
		DataKey: []byte("y"), KeyID: "k"}))
	return s
}

func TestOnlyClusterAdminsSaveAndTestLDAPProviders(t *testing.T) {
	t.Parallel()
	s := withBindSecret(t)
	s.want(201, "PUT", ldapPath, ldapBody)
	for _, as := range []func(int, string, string, string, ...string) answer{
		s.as("operator", `"role":"operator"`),
		s.as("auditor", `"role":"auditor"`),
		s.as("tenant-admin", `"role":"admin","tenants":["default"]`),
		s.asRole("everything", `{"rules":[{"effect":"allow","verbs":["*"],"kinds":["*"]}]}`),
	} {
		as(403, "PUT", ldapPath+"2", ldapBody)
		as(403, "PATCH", ldapPath, `{"urls":["ldaps://other.invalid"]}`)
		as(403, "POST", ldapPath+"/test", `{"user":"ada"}`)
		as(403, "DELETE", ldapPath, "")
	}
}

func TestAnAdminSendsNoDeniedSecretToADirectory(t *testing.T) {
	t.Parallel()
	s := withBindSecret(t)
	s.want(201, "PUT", "/v1/roles/blind", `{"rules":[{"effect":"deny","verbs":["reveal"],"kinds":["secret"]}]}`)
	s.account("robot", `"roles":["admin","blind"]`)
	robot := s.as("robot", `"role":"admin","owner":"robot"`)
	robot(403, "PUT", ldapPath, ldapBody)
	s.account("robot", `"roles":["admin"]`)
	robot(201, "PUT", ldapPath, ldapBody)
}

func TestBadLDAPProvidersAreRefused(t *testing.T) {
	t.Parallel()
	s := withBindSecret(t)
	for _, c := range [][3]string{
		{"urls", "ldaps:", "https:"},
		{"urls", "dc.invalid", "reader:canary@dc.invalid"},
		{"urls", "dc.invalid", "dc.invalid:65536"},
		{"urls", "dc.invalid", "dc.invalid/dc=corp"},
		{"schema", "openldap", "ad"},
		{"base", `"dc=corp"`, `"dc=corp,test"`},
		{"bind_secret", `:"ldap"`, `:"missing"`},
		{"ca", `"schema"`, `"ca":"ca.pem","schema"`},
		{"user_attribute", `"schema"`, `"user_attribute":"uid)(","schema"`},
		{"grants[0].group", "cn=ops,dc=corp", "ops"},
		{"grants[0].group", `[{`, `[{"group":"*","roles":["viewer"]},{`},
		{"grants[1].group", `[{`, `[{"group":"CN=Ops, DC=corp","roles":["admin"]},{`},
		{"grants.roles", "viewer", "missing"},
		{"grants[0].tenants", `"roles"`, `"tenants":[],"roles"`},
		{"grants.tenants", `"roles"`, `"tenants":["missing"],"roles"`},
	} {
		var problem map[string]any
		s.call("PUT", ldapPath, strings.Replace(ldapBody, c[1], c[2], 1)).into(t, &problem)
		if problem["field"] != c[0] || strings.Contains(fmt.Sprint(problem), "canary") {
			t.Errorf("%s: got %v, want a refusal of %s", c[2], problem, c[0])
		}
	}
}

func TestAnLDAPProviderKeepsItsReferences(t *testing.T) {
	t.Parallel()
	s := withBindSecret(t)
	s.want(201, "PUT", "/v1/tenants/shop", `{}`)
	s.want(201, "PUT", "/v1/roles/night", `{"inherits":["viewer"]}`)
	s.want(201, "PUT", ldapPath, strings.Replace(ldapBody, `["viewer"]`, `["night"],"tenants":["shop"]`, 1))
	for _, path := range []string{"/v1/tenants/shop", "/v1/roles/night", "/v1/secrets/ldap"} {
		s.want(409, "DELETE", path, "", "If-Match", s.tag(path))
	}
}
