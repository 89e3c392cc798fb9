package health_test

import (
	"context"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// commandTimeout only ends a command that hangs.
const commandTimeout = 2 * time.Minute

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// cli runs the real program against the world, and confirms its questions. It waits for no task.
func (w *world) cli(args ...string) string {
	w.Helper()
	server := httptest.NewTLSServer(w.handler())
	defer server.Close()
	ca := w.writeFile("ca.pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	env := []string{"HOME=" + w.home, "DEBVISOR_ADDR=" + server.Listener.Addr().String(), "DEBVISOR_CACERT=" + ca,
		"DEBVISOR_KEY=" + httpd.FormatKey("root", rootSecret), "DEBVISOR_TIMEOUT=" + commandTimeout.String()}
	help := w.execute(env, append(args[:len(args):len(args)], "--help"))
	for _, flag := range []string{"--yes", "--no-wait"} {
		if strings.Contains(help, flag+"  ") {
			args = append(args, flag)
		}
	}
	return w.execute(env, args)
}

func (w *world) handler() http.Handler {
	if !w.cliWaits {
		return w.api
	}
	var turn sync.Mutex
	return http.HandlerFunc(func(answer http.ResponseWriter, r *http.Request) {
		turn.Lock()
		defer turn.Unlock()
		w.pass(20*time.Minute, time.Minute)
		w.api.ServeHTTP(answer, r)
	})
}

func (w *world) execute(env, args []string) string {
	w.Helper()
	ctx, cancel := context.WithTimeout(w.Context(), commandTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, harness.Binary(w.T), args...)
	cmd.Dir = w.home
	cmd.Env = env
	out, err := cmd.CombinedOutput()
	if err != nil {
		w.Fatalf("debvisor %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}

// writeFile creates a file in the directory of the commands.
func (w *world) writeFile(name string, content []byte) string {
	if w.home == "" {
		w.home = w.TempDir()
	}
	path := filepath.Join(w.home, name)
	if err := os.WriteFile(path, content, 0o600); err != nil {
		w.Fatal(err)
	}
	return path
}
