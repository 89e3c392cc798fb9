//go:build e2e

package cluster_test

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/leaks"
)

// plantedWord marks private values that the cluster stores in clear. Sealed ones have the word that package leaks knows.
const plantedWord = "hushhush"

func TestASupportBundleHasNoSecretsAndOutlastsFailures(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Args: []string{"--host-commands"}})
	plantSecrets(t, c)
	files, missing := collectBundle(t, c.Env, "node1", "node2", "node3")
	if len(missing) > 0 {
		t.Errorf("a healthy cluster lacks %q", missing)
	}
	hasText(t, files["cluster/instances.json"], "default/web", "shop/till")
	hasText(t, files["cluster/conditions.json"], "job_failed", "chat")
	hasText(t, files["cluster/tasks.json"], "failed")

	// The connected node passes on the requests for nodes that the client does not reach itself.
	relayed := filepath.Join(t.TempDir(), "relayed.tar.gz")
	contains(t, c.Must("support-bundle", "--region", "dev", "--duration", "0", "--out", relayed), "nodes/node3/metrics.txt")
	hasText(t, readBundle(t, relayed)["nodes/node3/heap.pprof"], "inuse_space")

	impatient := append(slices.Clone(c.Env), "DEBVISOR_TIMEOUT=10s")
	c.Nodes[2].Kill()
	c.Leader(c.Nodes[:2]...)
	if _, missing := collectBundle(t, impatient, "node1", "node2"); !slices.Equal(missing, []string{"nodes/node3/"}) {
		t.Errorf("without node3, it lacks %q", missing)
	}

	c.Nodes[1].Stop() // a node that hangs, unlike one that refuses connections
	defer c.Nodes[1].Continue()
	harness.Until(t, time.Minute, "node1 refuses even stale reads", func() (bool, string) {
		r := harness.Run(t, append(slices.Clone(c.Env), "DEBVISOR_TIMEOUT=1s"), "vm", "list", "--stale", "--addr", c.Nodes[0].Address)
		return strings.Contains(r.Stderr, "last known state"), r.String()
	})
	files, missing = collectBundle(t, impatient, "node1")
	hasText(t, strings.Join(missing, " "), "cluster/tasks.json", "nodes/node2/", "nodes/node3/")
	hasText(t, files["cluster/conditions.json"], "quorum")
}

// plantSecrets also makes their users fail, so that logs and conditions have a reason to quote them.
func plantSecrets(t *testing.T, c *harness.Cluster) {
	shell := readmeShell(t, c, t.TempDir())
	fill := strings.NewReplacer("WORD", plantedWord, "HOST", harness.FreeAddress(t))
	for i, line := range []string{
		"for n in 1 2 3; do debvisor node log-level node$n debug; done",
		"printf canary-id:canary-key | debvisor secret put s3",
		"printf https://HOST/canary | debvisor secret put url",
		"debvisor key create ci --role viewer",
		"debvisor node token",
		"debvisor tenant create shop; debvisor vm create till --tenant shop --memory 64MiB",
		`printf '#!/bin/sh\necho WORD\n' | debvisor vm create web --memory 64MiB --image tiny --user-data -`,
		"debvisor alert receiver create chat --url https://HOST/WORD?key=WORD",
		"debvisor alert receiver create sealed --type slack --url-secret url",
		"debvisor job schedule dump --env A=WORD --secret-env B=s3 -- sh -c 'echo WORD $A $B; exit 3'",
		"debvisor job schedule call --action webhook --url https://HOST/WORD --sign-with s3",
		"! debvisor alert test chat",
		"! debvisor alert test sealed",
		"! debvisor job run dump --wait",
		"! debvisor job run call --wait",
		"! debvisor image create signed --url https://HOST/a.raw?signature=WORD --timeout 5s --sha256 " + strings.Repeat("a", 64),
		"debvisor backup-store create far --url s3://HOST/vms --credential s3 --recovery-key-out far.key --no-wait",
		"debvisor image show signed; debvisor backup-store list | grep far",
	} {
		if r := shell(fill.Replace(line)); r.Status != 0 {
			t.Fatalf("command %d: exit status %d: %s", i, r.Status, r.Stderr)
		}
	}
}

// collectBundle checks that a new bundle has everything from the given nodes.
func collectBundle(t *testing.T, env []string, nodes ...string) (files map[string]string, missing []string) {
	t.Helper()
	name := filepath.Join(t.TempDir(), "bundle.tar.gz")
	r := harness.Run(t, env, "support-bundle", "--duration", "1s", "--out", name)
	if r.Status != 0 {
		t.Fatal(r)
	}
	t.Log(r)
	files = readBundle(t, name)
	for _, node := range nodes {
		for file, want := range map[string]string{"status.json": "members", "system.json": node, "agent.log": "[DEBUG]",
			"metrics.txt": "go_goroutines", "cpu.pprof": "nanoseconds", "heap.pprof": "debvisor/", "goroutine.pprof": "hashicorp/raft"} {
			if !strings.Contains(files["nodes/"+node+"/"+file], want) {
				t.Errorf("%s of %s lacks %q", file, node, want)
			}
		}
	}
	var manifest struct{ Missing []struct{ Path string } }
	if err := json.Unmarshal([]byte(files["manifest.json"]), &manifest); err != nil {
		t.Fatal(err)
	}
	for _, m := range manifest.Missing {
		contains(t, r, m.Path)
		missing = append(missing, m.Path)
	}
	return files, missing
}

// readBundle unpacks a bundle and its profiles, and searches them for secrets.
func readBundle(t *testing.T, name string) map[string]string {
	t.Helper()
	if info, err := os.Stat(name); err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the bundle is not private: %v, %v", info, err)
	}
	files := map[string]string{}
	archive := tar.NewReader(bytes.NewReader(gunzipped(t, []byte(readFile(t, name)))))
	for {
		header, err := archive.Next()
		if errors.Is(err, io.EOF) {
			return files
		} else if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(archive)
		if err != nil {
			t.Fatal(err)
		}
		if filepath.Ext(header.Name) == ".pprof" {
			data = gunzipped(t, data)
		}
		if found := leaks.New().Find(data); found != "" || bytes.Contains(data, []byte(plantedWord)) {
			t.Errorf("%s has a planted value %s", header.Name, found)
		}
		files[strings.TrimPrefix(header.Name, "debvisor-support/")] = string(data)
	}
}

func gunzipped(t *testing.T, data []byte) []byte {
	t.Helper()
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	data, err = io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return data
}

func TestOnlyAdminsRecordProfilesOfNodes(t *testing.T) {
	t.Parallel()
	c := harness.Start(t, harness.Options{Nodes: 2})
	file := filepath.Join(t.TempDir(), "out")
	pprof := func(args string) []string {
		return append([]string{"node", "pprof", "--addr", c.Nodes[0].Address, "--out", file}, strings.Fields(args)...)
	}
	for _, args := range []string{"--type threads", "--duration 0s", "--duration 61s", "--duration -1s", "--type heap --duration 1s"} {
		c.Wants(1, pprof("node2 "+args)...)
	}
	c.Wants(3, pprof("node9")...)
	c.Wants(2, "support-bundle", "--out", file, "--duration", "2m")
	var operator api.ShownSecret
	decode(t, c.Must("key", "create", "ops", "--role", "operator", "-o", "json"), &operator)
	if r := harness.Run(t, append(slices.Clone(c.Env), "DEBVISOR_KEY="+operator.Key), pprof("node2")...); r.Status != 5 {
		t.Errorf("as an operator: %v", r)
	}

	c.Must(pprof("node2 --duration 21s")...) // longer than a tunnel may take to open
	c.Wants(4, pprof("node2 --type heap")...)
	c.Wants(4, "support-bundle", "--out", file)
	hasText(t, string(gunzipped(t, []byte(readFile(t, file)))), "nanoseconds")
	harness.Until(t, time.Minute, "the audit log has the profile", func() (bool, string) {
		r := c.Must("audit", "list", "--object", "node/node2", "-o", "json")
		return strings.Contains(r.Stdout, "cpu profile"), r.Stdout
	})
}
