//go:build e2e

package main_test

import (
	"encoding/json"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

func TestGeneratedClientManagesAVM(t *testing.T) {
	c, dir := harness.Start(t, harness.Options{Nodes: 1}), t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/client")); err != nil {
		t.Fatal(err)
	}
	var document json.RawMessage
	if _, err := c.Client(harness.CommandTimeout).Call(t.Context(), http.MethodGet, "/v1/openapi.json", nil, nil, &document); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "openapi.json"), document, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, command := range []string{
		"mkdir debvisor && go tool oapi-codegen -generate types,client -package debvisor -o debvisor/client.go openapi.json",
		"go test -count=1 -vet=off -gcflags='client/...=-N -l -dwarf=false' .", // the client has 200,000 lines
	} {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", command)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), c.Env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", command, err, out)
		}
	}
}
