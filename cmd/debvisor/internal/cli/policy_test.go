package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const policyRoles = `
role "night" {
  inherits = ["viewer"]
  rule {
    verbs     = ["restart", "console"]
    kinds     = ["vm"]
    names     = ["web-*"]
    labels    = { tier = "front" }
    addresses = ["10.0.0.0/8"]
    not_after = "2030-01-01T00:00:00Z"
  }
  rule {
    effect = "deny"
    verbs  = ["read"]
    kinds  = ["vm"]
    names  = ["secret"]
  }
}
`

// policyCases is a case with what all have, and more.
func policyCases(more ...string) string {
	var b strings.Builder
	for i, m := range more {
		b.WriteString("case \"" + string(rune('a'+i)) + "\" {\n  roles = [\"night\"]\n  verb = \"restart\"\n  kind = \"vm\"\n  object = \"web-1\"\n  labels = { tier = \"front\" }\n  from = \"10.1.2.3\"\n  at = \"2026-01-01T00:00:00Z\"\n" + m + "\n}\n")
	}
	return b.String()
}

func runPolicy(t *testing.T, cases string) outputOf {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"roles.hcl": policyRoles, "cases.hcl": cases} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return runIn(t, nil, "policy", "test", filepath.Join(dir, "cases.hcl"), "-f", filepath.Join(dir, "roles.hcl"))
}

func TestCasesAreTriedWithoutACluster(t *testing.T) {
	t.Parallel()
	good := policyCases(`expect = "allow"`+"\n"+`rule = "night-0"`) + `
case "inherited" {
  roles  = ["night"]
  verb   = "list"
  kind   = "network"
  expect = "allow"
  rule   = "viewer"
}
case "denied by a rule" {
  roles  = ["night", "admin"]
  verb   = "read"
  kind   = "vm"
  object = "secret"
  expect = "deny"
  rule   = "night-1"
}
case "not by name" {
  roles  = ["night"]
  verb   = "restart"
  kind   = "vm"
  object = "db"
  labels = { tier = "front" }
  from   = "10.1.2.3"
  expect = "deny"
}
case "only admins make users" {
  roles  = ["operator"]
  verb   = "create"
  kind   = "user"
  expect = "deny"
}
case "admins do" {
  roles  = ["admin"]
  verb   = "create"
  kind   = "user"
  expect = "allow"
}
`
	got := runPolicy(t, good)
	if got.status != statusDone || strings.Count(got.out, "passed") != 6 {
		t.Errorf("status %d: %s%s", got.status, got.out, got.err)
	}
}

func TestCasesThatFailAreNamed(t *testing.T) {
	t.Parallel()
	for _, change := range [][2]string{
		{`"10.1.2.3"`, `"192.0.2.1"`},
		{"2026-01-01", "2031-01-01"},
		{`tier = "front"`, `tier = "back"`},
		{`"web-1"`, `"db-1"`},
		{`"restart"`, `"delete"`},
		{`rule = "night-0"`, `rule = "viewer"`},
		{`"allow"`, `"deny"`},
	} {
		good := policyCases(`expect = "allow"` + "\n" + `rule = "night-0"`)
		got := runPolicy(t, strings.Replace(good, change[0], change[1], 1))
		if got.status != statusError || !strings.Contains(got.out, "FAILED") || !strings.Contains(got.err, "1 of 1 cases failed") {
			t.Errorf("%s: status %d: %s%s", change[1], got.status, got.out, got.err)
		}
	}
}

func TestCasesThatMakeNoSenseSayWhy(t *testing.T) {
	t.Parallel()
	for more, want := range map[string]string{
		`expect = "alow"`:                   `did you mean "allow"?`,
		"expect = \"deny\"\nwho = \"x\"":    "cases.hcl:10:1",
		"":                                  `"expect"`,
		"expect = \"deny\"\nuser = \"ada\"": "exactly one",
	} {
		if got := runPolicy(t, policyCases(more)); got.status == statusDone || !strings.Contains(got.err, want) {
			t.Errorf("%q: status %d, %s; want %q", more, got.status, got.err, want)
		}
	}
	for change, want := range map[string]string{
		`verb = "restrat"`: `did you mean "restart"?`, `kind = "vn"`: `did you mean "vm"?`, `roles = ["nigth"]`: `did you mean "night"?`,
		`from = "home"`: "an IP address", `at = "noon"`: "a time", `user = "ada"`: "users and keys exist only in a cluster",
	} {
		name, _, _ := strings.Cut(change, " ")
		if name == "user" {
			name = "roles"
		}
		var lines []string
		for line := range strings.Lines(policyCases(`expect = "deny"`)) {
			if strings.HasPrefix(strings.TrimSpace(line), name+" ") {
				line = change + "\n"
			}
			lines = append(lines, line)
		}
		if got := runPolicy(t, strings.Join(lines, "")); got.status == statusDone || got.status == statusError && strings.Contains(got.err, "cases failed") || !strings.Contains(got.err, want) {
			t.Errorf("%s: status %d, %s; want %q", change, got.status, got.err, want)
		}
	}
	if got := runPolicy(t, ""); got.status == statusDone || !strings.Contains(got.err, "has 0 cases") {
		t.Errorf("no case at all: status %d, %s", got.status, got.err)
	}
}
