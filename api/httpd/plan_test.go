package httpd_test

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// unplanned are the requests that are no GET and have no plan, with the reason.
func unplanned() map[string]string {
	return map[string]string{
		"POST /v1/plan":                          "it only plans",
		"POST /v1/cluster/backup":                "reads the state",
		"POST /v1/updates/plan":                  "is a plan",
		"PUT /v1/images/{name}/content":          "sends the bytes of an image that is in the catalogue",
		"POST /v1/vms/{name}/console-ticket":     "opens a console",
		"POST /v1/sessions":                      "signs in",
		"POST /v1/session/passages":              "changes nothing",
		"POST /v1/session/arrival":               "signs in",
		"POST /ofrep/v1/evaluate/flags":          "asks",
		"POST /ofrep/v1/evaluate/flags/{name}":   "asks",
		"POST /v1/metrics":                       "changes no replicated state",
		"DELETE /v1/metrics/{name}":              "changes no replicated state",
		"POST /v1/system/history":                "changes no replicated state",
		"POST /v1/nodes/{name}/repair-audit-log": "changes a node's own file, not the state",
		"POST /v1/nodes/{name}/log-levels":       "changes a running process, not the state",
		"POST /v1/can-i":                         "asks",
		"POST /v1/oidc/{name}/device":            "signs in",
		"POST /v1/hcl/{kind}":                    "changes nothing",
		"POST /v1/compare/{kind}":                "changes nothing",
		"POST /v1/session":                       "changes a cookie of the caller's browser, and nothing here",
		"POST /v1/oidc/{name}/device/session":    "signs in",

		"POST /v1/recovery_plans/{name}/check":   "asks",
		"POST /v1/recovery_plans/{name}/preview": "asks",
		"POST /v1/ldap_providers/{name}/test":    "asks",
		"POST /v1/oidc_providers/{name}/test":    "asks",
		"POST /v1/pools/{name}/test-locks":       "asks",
		"POST /v1/apps/{name}/preview":           "asks",
		"POST /v1/apps/{name}/images":            "imports the images that the preview lists",
		"POST /v1/runbooks/{name}/preview":       "asks",
		"POST /v1/diagnose/{kind}/{name}/model":  "depends on the model's answer; show_prompt is its preview",

		"POST /v1/vulnerabilities/{kind}/{name}/scan": "only reads packages; the node reports the result",
		"POST /v1/vulnerabilities/refresh":            "waits",

		"POST /v1/prometheus/api/v1/query":               "asks",
		"POST /v1/prometheus/api/v1/query_range":         "asks",
		"POST /v1/secret_stores/{name}/test":             "asks",
		"POST /v1/prometheus/api/v1/series":              "asks",
		"POST /v1/prometheus/api/v1/labels":              "asks",
		"POST /v1/prometheus/api/v1/label/{name}/values": "asks",
	}
}

// TestEveryChangeTakesAPlan asks the document, and then every route: whatever
// it answers, a plan leaves the state as it was.
func TestEveryChangeTakesAPlan(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	s.want(201, "PUT", "/v1/vms/web", vmBody("web"))
	s.runOn("default/web")
	var doc document
	s.want(200, "GET", "/v1/openapi.json", "").into(t, &doc)
	before, index := s.f.Read().StateHash(), s.f.Index()
	planned := 0
	for path, item := range doc.Paths {
		for method, raw := range item {
			name := strings.ToUpper(method) + " " + path
			if method == "get" || unplanned()[name] != "" {
				continue
			}
			var op struct {
				Parameters []struct{ Name string } `json:"parameters"`
			}
			if err := json.Unmarshal(raw, &op); err != nil {
				t.Fatal(err)
			}
			if !slices.ContainsFunc(op.Parameters, func(p struct{ Name string }) bool { return p.Name == "plan" }) {
				t.Errorf("%s takes no plan", name)
				continue
			}
			planned++
			for _, body := range []string{`{}`, vmBody("web")} {
				headers := []string{}
				if method == "delete" {
					body, headers = "", []string{"If-Match", "*"}
				}
				if a := s.call(strings.ToUpper(method), concrete(path)+"?plan=true", body, headers...); a.status >= 500 {
					t.Errorf("%s?plan=true: got %d %s", name, a.status, a.body)
				}
			}
			if s.f.Read().StateHash() != before || s.f.Index() != index {
				t.Fatalf("%s?plan=true changed something", name)
			}
		}
	}
	if planned < 40 {
		t.Errorf("%d routes take a plan", planned)
	}
}

// changesOf is what a change does, without what only its entry decides: its
// index, its time, and the IDs that are made of them.
func changesOf(t *testing.T, changes []api.Change) []string {
	t.Helper()
	var out []string
	for _, c := range changes {
		text := c.Action() + " " + c.Kind
		for _, raw := range []json.RawMessage{c.Before, c.After} {
			var row map[string]any
			if len(raw) > 0 {
				if err := json.Unmarshal(raw, &row); err != nil {
					t.Fatal(err)
				}
			}
			for _, field := range []string{"id", "created", "modified", "created_at", "modified_at", "deadline", "name", "vm_id", "of_id"} {
				delete(row, field)
			}
			rest, err := json.Marshal(row)
			if err != nil {
				t.Fatal(err)
			}
			text += " " + string(rest)
		}
		out = append(out, text)
	}
	return out
}

// TestAPlanIsWhatTheChangeDoes plans each change, makes it, and compares the
// plan with the journal.
func TestAPlanIsWhatTheChangeDoes(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, c := range []struct{ method, path, body, match string }{
		{"PUT", "/v1/networks/lan", `{"driver":"bridge","bridge":"br0"}`, ""},
		{"POST", "/v1/vms", vmBody("web"), ""},
		{"PUT", "/v1/vms/web", strings.Replace(vmBody("web"), `"cpus":1`, `"cpus":2`, 1), "*"},
		{"POST", "/v1/vms/web/stop", `{}`, ""},
		{"POST", "/v1/apply", `{"operations":[{"op":"tenant.put","body":{"name":"shop"}},{"op":"network.put","body":{"name":"dmz","tenant":"default","driver":"bridge","bridge":"br1"}}]}`, ""},
		{"POST", "/v1/api_keys", `{"name":"ci","role":"viewer"}`, ""},
		{"POST", "/v1/nodes/node1/schedule", `{"unschedulable":true}`, ""},
		{"DELETE", "/v1/networks/lan", "", "*"},
		{"DELETE", "/v1/vms/web", "", "*"},
	} {
		var headers []string
		if c.match != "" {
			revision := c.match
			if c.method == http.MethodPut {
				revision = s.want(200, "GET", c.path, "").header.Get("ETag")
			}
			headers = []string{"If-Match", revision}
		}
		var plan api.Plan
		s.want(200, c.method, c.path+"?plan=true", c.body, headers...).into(t, &plan)
		if a := s.call(c.method, c.path, c.body, headers...); a.status >= 300 {
			t.Fatalf("%s %s: got %d %s", c.method, c.path, a.status, a.body)
		}
		s.mu.Lock()
		record := s.log[len(s.log)-1]
		s.mu.Unlock()
		shown := slices.DeleteFunc(slices.Clone(record.Changes), func(c api.Change) bool { // the plan has these as "trashed"
			return c.Kind == api.KindTrash && len(plan.Trashed) == 2
		})
		want, got := changesOf(t, shown), changesOf(t, plan.Changes)
		if len(got) == 0 || !slices.Equal(got, want) && c.path != "/v1/api_keys" || len(got) != len(want) {
			t.Errorf("%s %s: the plan is\n%s\nthe change is\n%s", c.method, c.path, strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	}
}
