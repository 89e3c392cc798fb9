package cli

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const mcpRequests = `{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{}}}
{"jsonrpc":"2.0","method":"notifications/initialized"}
{"jsonrpc":"2.0","id":2,"method":"tools/call","params":{"name":"get","arguments":{"kind":"vm","name":"web"}}}
{"jsonrpc":"2.0","id":3,"method":"tools/call","params":{"name":"approve","arguments":{}}}
`

func TestMCPAnswersPipedRequestsWithProtocolMessagesOnly(t *testing.T) {
	t.Parallel()
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"name": "web", "cloud_init": {"user_data": "canary"}}`)
	}))
	defer node.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: node.Certificate().Raw}), 0o600); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"DEBVISOR_ADDR": node.Listener.Addr().String(), "DEBVISOR_CACERT": ca, "DEBVISOR_KEY": "test"}
	var out, errOut bytes.Buffer
	a := newApp(strings.NewReader(mcpRequests), &out, &errOut, func(name string) string { return env[name] })
	if status := run(t.Context(), a, []string{"mcp"}); status != statusDone {
		t.Fatalf("status %d: %s", status, &errOut)
	}
	results := map[int]string{}
	for line := range bytes.Lines(out.Bytes()) {
		var message struct {
			ID     int
			Result json.RawMessage
		}
		if err := json.Unmarshal(line, &message); err != nil {
			t.Fatalf("%v: %s", err, line)
		}
		results[message.ID] = string(message.Result)
	}
	if len(results) != 3 || !strings.Contains(results[2], "cloud_init") || strings.Contains(results[2], "canary") || results[3] != "" {
		t.Errorf("got %s", &out)
	}
}
