package httpd_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Roles that may touch what carries env=dev only, and everything but what carries env=prod.
const (
	onlyDev = `{"inherits":["viewer"],"rules":[{"verbs":["create","update","delete","plan"],"kinds":["*"],"labels":{"env":"dev"}}]}`
	butProd = `{"inherits":["operator"],"rules":[{"effect":"deny","verbs":["create","update","delete"],"kinds":["*"],"labels":{"env":"prod"}}]}`
)

// labelled is the body of a network with a label env, or without one.
func labelled(env, more string) string {
	labels := ""
	if env != "" {
		labels = fmt.Sprintf(`,"labels":{"env":%q}`, env)
	}
	return `{"driver":"isolated"` + labels + more + `}`
}

// inApply is an apply of such a network; a revision of 0 makes it.
func inApply(name, env string, revision uint64) string {
	return onePut("network", labelled(env, fmt.Sprintf(`,"tenant":"default","name":%q,"modified":%d`, name, revision)))
}

// TestLabelsOfWhatIsMadeCount, whichever way it is made.
func TestLabelsOfWhatIsMadeCount(t *testing.T) {
	t.Parallel()
	for role, rules := range map[string]string{"only-dev": onlyDev, "but-prod": butProd} {
		s, _, _ := withVault(t)
		send := s.asRole(role, rules)
		send(201, "POST", "/v1/networks", labelled("dev", `,"name":"a"`))
		send(201, "PUT", "/v1/networks/b", labelled("dev", ""))
		send(201, "PUT", "/v1/networks/c", labelled("dev", ""), "If-None-Match", "*")
		send(200, "POST", "/v1/apply", inApply("d", "dev", 0))
		send(200, "PUT", "/v1/secrets/a/value", `{"value":"c2VjcmV0","labels":{"env":"dev"}}`)
		before := s.f.Read().StateHash()
		refused := []answer{
			send(403, "POST", "/v1/networks", labelled("prod", `,"name":"new"`)),
			send(403, "PUT", "/v1/networks/new", labelled("prod", "")),
			send(403, "PUT", "/v1/networks/new", labelled("prod", ""), "If-None-Match", "*"),
			send(403, "POST", "/v1/apply", inApply("new", "prod", 0)),
			send(403, "PUT", "/v1/secrets/new/value", `{"value":"c2VjcmV0","labels":{"env":"prod"}}`),
		}
		if role == "only-dev" {
			refused = append(refused, send(403, "POST", "/v1/networks", labelled("", `,"name":"new"`)), send(403, "PUT", "/v1/networks/new", labelled("", "")),
				send(403, "POST", "/v1/apply", inApply("new", "", 0)), send(403, "PUT", "/v1/secrets/new/value", `{"value":"c2VjcmV0"}`))
		}
		for _, a := range refused {
			if p := a.problem(t); !strings.Contains(p.Message, "may not create ") || !strings.HasSuffix(p.Message, "given the object's new labels") {
				t.Errorf("%s: %s", role, p.Detail)
			}
		}
		if s.f.Read().StateHash() != before {
			t.Errorf("%s: something was made", role)
		}
	}
}

// TestNobodyRelabelsAroundARule: neither into the reach of a rule that denies, nor out of
// it, nor by way of what was before.
func TestNobodyRelabelsAroundARule(t *testing.T) {
	t.Parallel()
	for role, rules := range map[string]string{"only-dev": onlyDev, "but-prod": butProd} {
		s, _, _ := withVault(t)
		s.want(201, "PUT", "/v1/networks/dev", labelled("prod", ""))
		was := s.f.Index()
		s.want(200, "PUT", "/v1/networks/dev", labelled("dev", ""), "If-Match", tagOf(s, "dev"))
		s.want(201, "PUT", "/v1/networks/prod", labelled("prod", ""))
		s.want(200, "PUT", "/v1/secrets/dev/value", `{"value":"c2VjcmV0","labels":{"env":"dev"}}`)
		send := s.asRole(role, rules)
		send(200, "PUT", "/v1/networks/dev", labelled("dev", `,"description":"x"`), "If-Match", tagOf(s, "dev"))
		send(200, "PUT", "/v1/secrets/dev/value", `{"value":"b3RoZXI="}`)
		revision := func(name string) uint64 { return fsm.Networks.Get(s.f.Read(), "default/"+name).Modified }
		before := s.f.Read().StateHash()
		for _, a := range []answer{
			send(403, "PUT", "/v1/networks/dev", labelled("prod", ""), "If-Match", tagOf(s, "dev")),
			send(403, "PUT", "/v1/networks/prod", labelled("dev", ""), "If-Match", tagOf(s, "prod")),
			send(403, "POST", "/v1/apply", inApply("dev", "prod", revision("dev"))),
			send(403, "POST", "/v1/apply", inApply("prod", "dev", revision("prod"))),
			send(403, "PUT", "/v1/secrets/dev/value", `{"value":"b3RoZXI=","labels":{"env":"prod"}}`),
			send(403, "POST", "/v1/revert/network/dev", fmt.Sprintf(`{"to":%d}`, was)),
		} {
			if p := a.problem(t); !strings.Contains(p.Message, "may not update ") {
				t.Errorf("%s: %s", role, p.Detail)
			}
		}
		if s.f.Read().StateHash() != before {
			t.Errorf("%s: something was changed", role)
		}
	}
}

// TestANodeThatIsBehindAsksAboutTheLabelsOfTheRevision that is changed: it may have missed
// that an object came into the reach of a rule.
func TestANodeThatIsBehindAsksAboutTheLabelsOfTheRevision(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/lan", labelled("dev", ""))
	send := s.asRole("but-prod", butProd)
	for _, c := range []struct {
		method, path string
		body         func(revision uint64) string
	}{
		{"PUT", "/v1/networks/lan", func(uint64) string { return labelled("dev", "") }},
		{"DELETE", "/v1/networks/lan", func(uint64) string { return "" }},
		{"POST", "/v1/apply", func(revision uint64) string { return inApply("lan", "dev", revision) }},
		{"POST", "/v1/apply", func(revision uint64) string {
			return fmt.Sprintf(`{"operations":[{"op":"network.delete","body":{"tenant":"default","name":"lan","modified":%d}}]}`, revision)
		}},
	} {
		next := s.f.Index() + 1
		s.missed = func() error { // another node has relabelled it
			s.missed = nil
			lan := *fsm.Networks.Get(s.f.Read(), "default/lan")
			lan.Labels = map[string]string{"env": "prod"}
			entry, err := fsm.Networks.Put(&lan)
			s.do(entry)
			return err
		}
		send(403, c.method, c.path, c.body(next), "If-Match", fmt.Sprintf(`"%d"`, next))
		s.want(200, "PUT", "/v1/networks/lan", labelled("dev", ""), "If-Match", tagOf(s, "lan"))
	}
}

// TestANodeThatIsBehindAsksAboutTheLabelsOfASecret, whether the request names a revision or not.
func TestANodeThatIsBehindAsksAboutTheLabelsOfASecret(t *testing.T) {
	t.Parallel()
	s, _, _ := withVault(t)
	const dev = `{"value":"c2VjcmV0","labels":{"env":"dev"}}`
	s.want(200, "PUT", "/v1/secrets/one/value", dev)
	send := s.asRole("but-prod", butProd)
	for _, c := range []struct{ method, path, body string }{
		{"PUT", "/v1/secrets/one/value", `{"value":"b3RoZXI="}`}, {"DELETE", "/v1/secrets/one", ""},
	} {
		for _, named := range []bool{true, false} {
			next := s.f.Index() + 1
			s.missed = func() error { // another node has relabelled it
				s.missed = nil
				s.do(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: "default", Name: "one", Ciphertext: []byte("?"), DataKey: []byte("?"), KeyID: "?",
					SizeBytes: 6, Labels: map[string]string{"env": "prod"}}))
				return nil
			}
			headers, want := []string{"If-Match", fmt.Sprintf(`"%d"`, next)}, 403
			if !named {
				headers = nil
			}
			if !named && c.method == "PUT" {
				want = 409 // they may make one, and it is there
			}
			send(want, c.method, c.path, c.body, headers...)
			s.want(200, "PUT", "/v1/secrets/one/value", dev)
		}
	}
}

// TestWhyDeniedKnowsTheLabels that stood against a request, and what roles they leave.
func TestWhyDeniedKnowsTheLabels(t *testing.T) {
	t.Parallel()
	s := newServer(t, audited(&notebook{}))
	s.want(201, "PUT", "/v1/networks/lan", labelled("dev", ""))
	s.want(201, "PUT", "/v1/roles/only-prod", strings.Replace(onlyDev, "dev", "prod", 1))
	send := s.asRole("but-prod", butProd)
	for _, c := range []struct {
		refused answer
		allowed bool // to who may touch env=prod only
	}{
		{send(403, "POST", "/v1/networks", `{"name":"new","driver":"isolated","labels":{"env":"prod","of":"no rule"}}`), true},
		{send(403, "POST", "/v1/apply", inApply("new", "prod", 0)), true},
		{send(403, "PUT", "/v1/networks/lan", labelled("prod", ""), "If-Match", tagOf(s, "lan")), false},
	} {
		var d api.Denial
		send(200, "GET", "/v1/why-denied/"+c.refused.header.Get("X-Request-Id"), "").into(t, &d)
		if len(d.Labels) != 1 || d.Labels["env"] != "prod" || d.Rule != "but-prod-0" || slices.Contains(d.Allowed, "but-prod") ||
			!slices.Contains(d.Allowed, api.RoleOperator) || slices.Contains(d.Allowed, "only-prod") != c.allowed {
			t.Errorf("got %+v", d)
		}
	}
}

// TestCanIOfAnotherTellsNothingOfWhatTheAskerMayNotRead: neither that it is there, nor its labels.
func TestCanIOfAnotherTellsNothingOfWhatTheAskerMayNotRead(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/there", labelled("prod", ""))
	s.want(201, "PUT", "/v1/roles/only-prod", strings.Replace(onlyDev, "dev", "prod", 1))
	s.account("bob", `"roles":["only-prod"]`)
	send := s.asRole("no-prod", `{"inherits":["auditor"],"rules":[{"effect":"deny","verbs":["*"],"kinds":["network"],"labels":{"env":"prod"}}]}`)
	for _, verb := range []string{"update", "delete", "read"} {
		about := func(name string) (may api.Permission) {
			send(200, "GET", "/v1/can-i?kind=network&user=bob&verb="+verb+"&name="+name, "").into(t, &may)
			return may
		}
		if there, missing := about("there"), about("missing"); there != missing {
			t.Errorf("%s: of what is there %+v, of what is not %+v", verb, there, missing)
		}
	}
	var may api.Permission
	if s.want(200, "GET", "/v1/can-i?kind=network&user=bob&verb=update&name=there", "").into(t, &may); !may.Allowed {
		t.Errorf("who sees it is told %+v", may)
	}
}

// TestCanIKnowsLabels: of what is to be made, of what is changed, and of what could be.
func TestCanIKnowsLabels(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/networks/lan", labelled("dev", ""))
	s.want(201, "PUT", "/v1/networks/dmz", labelled("prod", ""))
	send := s.asRole("only-dev", onlyDev)
	for query, want := range map[string]bool{
		"verb=create":                               true, // some can be made
		"verb=create&label=env=dev":                 true,
		"verb=create&label=env=prod":                false,
		"verb=create&label=a=b":                     false,
		"verb=update&name=lan":                      true,
		"verb=update&name=lan&label=env=dev":        true,
		"verb=update&name=lan&label=env=prod":       false,
		"verb=update&name=dmz&label=env=dev":        false,
		"verb=update&label=env=dev":                 true,
		"verb=update":                               false,
		"verb=create&label=env=dev&label=more=text": true,
	} {
		var may api.Permission
		if send(200, "GET", "/v1/can-i?kind=network&"+query, "").into(t, &may); may.Allowed != want {
			t.Errorf("%s: got %+v", query, may)
		}
		if some := strings.HasSuffix(may.Reason, "but only for some names or labels"); some != (query == "verb=create") {
			t.Errorf("%s: got %+v", query, may)
		}
	}
	var each struct{ Answers []api.Permission }
	send(200, "POST", "/v1/can-i", `{"questions":[{"verb":"create","kind":"network","labels":{"env":"dev"}},{"verb":"create","kind":"network","labels":{}}]}`).into(t, &each)
	if !each.Answers[0].Allowed || each.Answers[1].Allowed {
		t.Errorf("got %+v", each)
	}
}
