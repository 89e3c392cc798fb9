//go:build e2e

package cluster_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const modelKey = "canary-of-the-model"

// assistedObjects has the word sparrow wherever a value must stay in the cluster.
const assistedObjects = `
config "cluster" { voters = 1 }
vm "web" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = "16MiB" }
  cloud_init { user_data = "#!/bin/sh\necho sparrow" }
}
job "dump" {
  host {
    command = ["sh", "-c", "echo sparrow; exit 3"]
    env     = { PASSWORD = "sparrow" }
  }
}
role "assistant" {
  inherits = ["viewer"]
  rule {
    verbs = ["create"]
    kinds = ["proposal"]
  }
  rule {
    effect = "deny"
    verbs  = ["*"]
    kinds  = ["vm"]
    names  = ["hidden"]
  }
}`

func assistedFile(t *testing.T, text string) string {
	name := filepath.Join(t.TempDir(), "assisted.hcl")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func assistedCluster(t *testing.T, nodes int) *harness.Cluster {
	c := harness.Start(t, harness.Options{Nodes: nodes, Args: []string{"--host-commands"}})
	c.Must("secret", "put", "llm/key", "--file", assistedFile(t, modelKey+"\n"))
	c.Must("apply", "-f", assistedFile(t, assistedObjects))
	c.Must("apply", "-f", assistedFile(t, strings.ReplaceAll(assistedObjects, "sparrow", "sparrow2")))
	return c
}

// withNewKey returns the environment of a new API key with that role.
func withNewKey(t *testing.T, c *harness.Cluster, role string) []string {
	var shown api.ShownSecret
	decode(t, c.Must("key", "create", role, "--role", role, "-o", "json"), &shown)
	return append(slices.Clone(c.Env), "DEBVISOR_KEY="+shown.Key)
}

// onlyPendingProposal also checks that the VM is unchanged.
func onlyPendingProposal(t *testing.T, c *harness.Cluster, source string) api.Proposal {
	conn := c.Client(time.Minute)
	vm, _, err := client.Resource[api.VM](conn, api.KindVM).Get(t.Context(), "default", "web", client.ReadOptions{})
	if err != nil || vm.CPUs != 1 {
		t.Fatalf("got %+v, %v", vm, err)
	}
	all, err := client.Resource[api.Proposal](conn, api.KindProposal).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Fatal(err)
	}
	found := slices.DeleteFunc(all.Items, func(p api.Proposal) bool { return p.Source != source || p.Kind != api.KindVM })
	if len(found) != 1 || found[0].State != api.ProposalPending {
		t.Fatalf("the proposals are %+v", found)
	}
	return found[0]
}

type scriptedModel struct {
	content, request atomic.Value
	requests         atomic.Int64
}

func (m *scriptedModel) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	m.request.Store(string(body))
	m.requests.Add(1)
	switch content := m.content.Load(); {
	case r.Header.Get("Authorization") != "Bearer "+modelKey:
		w.WriteHeader(http.StatusUnauthorized)
	case content == "hang":
		<-r.Context().Done()
	case content == "down":
		w.WriteHeader(http.StatusServiceUnavailable)
	default:
		_ = json.NewEncoder(w).Encode(map[string]any{"choices": []any{map[string]any{"message": map[string]any{"content": content}}}})
	}
}

func TestAScriptedModelChangesNothingWithoutApproval(t *testing.T) {
	t.Parallel()
	model := &scriptedModel{}
	endpoint := httptest.NewServer(model)
	t.Cleanup(endpoint.Close)
	c := assistedCluster(t, 2)
	c.Must("system", "config", "--assistant-url", endpoint.URL+"/v1", "--assistant-model", "small", "--assistant-secret", "llm/key",
		"--assistant-timeout", "3s")
	ask := func(n *harness.Node, content string, request api.ModelRequest) *api.ModelAnswer {
		model.content.Store(content)
		d, err := c.Client(time.Minute, n).AskModel(t.Context(), "vm", "default", "web", request)
		if err != nil || len(d.Facts) == 0 {
			t.Fatalf("%s: got %+v, %v", content, d, err)
		}
		t.Logf("%+v", d.Model)
		return d.Model
	}
	const good = `{"summary": "Too small; ` + modelKey + `", "facts": [1], "steps": [{"set": {"cpus": 2}}]}`
	bad := []string{"Try a restart.", good[:50], "", "hang", "down", strings.Replace(good, "[1]", "[999]", 1),
		strings.Replace(good, `"set": {"cpus": 2}`, `"job": "dump"`, 1), strings.Replace(good, `"set": {"cpus": 2}`, `"verb": "drain"`, 1),
		strings.Replace(good, `"cpus": 2`, `"disk.root.size": "1MiB"`, 1)}
	for i, content := range bad {
		got := ask(c.Nodes[i%2], content, api.ModelRequest{})
		if got.Error == "" || got.Summary != "" || got.Proposal != "" || len(got.Steps) > 0 {
			t.Errorf("the answer %q was not discarded", content)
		}
	}
	nonVoter := c.Others(c.Leader())[0]
	prompt := ask(nonVoter, good, api.ModelRequest{ShowPrompt: true}).Prompt
	got := ask(nonVoter, good, api.ModelRequest{})
	if got.Proposal != onlyPendingProposal(t, c, api.ProposedByModel).Name || strings.Contains(got.Summary, modelKey) {
		t.Errorf("got %+v", got)
	}
	if sent := model.request.Load(); sent != prompt || strings.Contains(prompt, "sparrow") || strings.Contains(prompt, "key:admin") {
		t.Errorf("sent %s\nshown %s", sent, prompt)
	}
	if r := harness.Run(t, withNewKey(t, c, "viewer"), "diagnose", "vm/web", "--model"); model.requests.Load() != int64(len(bad)+1) {
		t.Errorf("the model got %d requests; a viewer got %+v", model.requests.Load(), r)
	}
	if out := c.Must("integration", "status").Stdout; !strings.Contains(out, "small") {
		t.Errorf("the integrations lack the model: %s", out)
	}
	harness.Until(t, time.Minute, "the audit log has the request", func() (bool, string) {
		return strings.Contains(c.Must("audit", "list", "--limit", "200", "-o", "json").Stdout, "language model small"), ""
	})
}

func TestOnlyAnAdminChoosesTheModel(t *testing.T) {
	t.Parallel()
	c := assistedCluster(t, 1)
	file := assistedFile(t, `monitoring_config "cluster" {
  assistant {
    url    = "https://llm.invalid/v1"
    model  = "small"
    secret = secret("llm/key")
  }
}`)
	env := withNewKey(t, c, "operator")
	operator := func(allowed bool, args ...string) {
		t.Helper()
		r := harness.Run(t, env, args...)
		t.Logf("%v: %s", args, r.Stderr)
		if allowed != (r.Status == 0) || !allowed && !strings.Contains(r.Stderr, "admin") {
			t.Errorf("%v: got %+v", args, r)
		}
	}
	operator(false, "apply", "-f", file)
	if plan := c.Run("plan", "-f", file).String(); !strings.Contains(plan, "https://llm.invalid/v1/chat/completions") {
		t.Errorf("the plan does not say where the facts go: %s", plan)
	}
	c.Must("apply", "-f", file)
	var config api.MonitoringConfig
	decode(t, c.Must("system", "config", "-o", "json"), &config)
	operator(true, "system", "config", "--trace-percent", "5")
	operator(false, "system", "config", "--assistant-url", "https://other.invalid/v1")
	operator(true, "system", "config", "--no-assistant")
	operator(false, "revert", "monitoring_config/cluster", "--to", fmt.Sprint(config.Modified))
}
