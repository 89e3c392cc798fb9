package confidential_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestMain(m *testing.M) { os.Exit(harness.Main(m)) }

// Each marker is leak-ROLE-FIELD, with the weakest built-in role that may change or reveal its object.
const objects = `
set = "markers"
vm "db" {
  cpus   = 1
  memory = "64MiB"
  disk "root" { size = "4MiB" }
  smbios { serial = "leak-developer-serial" }
  cloud_init {
    user_data = "#cloud-config\nbootcmd:\n  - echo leak-developer-userdata\n"
    network   = "version: 2\n# leak-developer-network\n"
    commands  = [["echo", "leak-developer-commands"]]
    user "root" { password_hash = "$6$saltsalt$HASH" }
    file "/etc/token" { content = "leak-developer-file" }
  }
}
vm "appliance" {
  cpus   = 1
  memory = "64MiB"
  ovf_property "password" { value = "leak-developer-ovf" }
}
job "guest" {
  guest {
    vm_names = ["db"]
    command  = ["/bin/true", "leak-developer-guestcommand"]
    env      = { TOKEN = "leak-developer-guestenv" }
  }
}
job "webhook" {
  action {
    verb = "webhook"
    url  = "SERVER/leak-developer-webhook"
  }
}
job "host" {
  host {
    command = ["/bin/true", "leak-admin-hostcommand"]
    env     = { TOKEN = "leak-admin-hostenv" }
  }
}
secret_hook "notify" {
  secrets   = ["app/*"]
  url       = "SERVER/leak-developer-hook"
  sign_with = secret("app/key")
}
receiver "chat" {
  type = "webhook"
  url  = "SERVER/leak-operator-receiver"
}
host_config "motd" {
  nodes = { role = "none" }
  file "/etc/motd" {
    content  = "leak-admin-hostfile"
    validate = ["/bin/true", "%s", "leak-admin-validate"]
  }
  rollout { check = ["/bin/true", "leak-admin-check"] }
}
host_config "failing" {
  rollout { check = ["/bin/sh", "-c", "echo leak-admin-checkoutput; exit 1"] }
}
service_certificate "failing" {
  names     = ["failing.example.net"]
  directory = "/etc/failing"
  reload    = ["/bin/sh", "-c", "echo leak-admin-reloadoutput; exit 1"]
}
service_certificate "web" {
  names     = ["web.example.net"]
  nodes     = { role = "none" }
  directory = "/etc/web"
  reload    = ["/bin/true", "leak-admin-reload"]
}
plugin "meter" {
  sha256   = ["0000000000000000000000000000000000000000000000000000000000000000"]
  settings = { token = "leak-admin-plugin" }
}
`

// hash has the length of SHA-512 in crypt(5), and only its characters.
var hash = "leak.developer.hash." + strings.Repeat("0", 66)

// site is a cluster of one node that has been used for a while.
type site struct {
	*harness.Cluster
	t         *testing.T
	dir, file string
	http      *http.Client
}

func newSite(t *testing.T) *site {
	s := &site{Cluster: harness.Start(t, harness.Options{Nodes: 1}), t: t, dir: t.TempDir()}
	s.check(os.Mkdir(s.path("root"), 0o700))
	s.Nodes[0].Configure(fmt.Sprintf(`outbound_allow = ["127.0.0.1/32"]
host_commands = true
host_root = %q
audit_stream "file" "local" { path = %q }
`, s.path("root"), s.path("stream")))
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(s.read(s.CAFile())))
	s.http = &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, ForceAttemptHTTP2: true}}
	t.Cleanup(s.http.CloseIdleConnections)

	untrusted := httptest.NewUnstartedServer(http.NotFoundHandler()) // every call fails, and the errors must not have the URLs
	untrusted.Config.ErrorLog = log.New(io.Discard, "", 0)
	untrusted.StartTLS()
	t.Cleanup(untrusted.Close)
	s.file = s.write("markers.hcl", strings.NewReplacer("SERVER", untrusted.URL, "HASH", hash).Replace(objects))
	s.do("secret put app/key --file %s", s.write("secret", "leak-developer-secret-value"))
	s.do("apply --yes -f %s", s.file)
	s.do("image create signed --no-wait --checksum sha256:%064d --url %s/a.qcow2?leak-developer-image", 0, untrusted.URL)
	return s
}

// use leaves the markers in snapshots, backups, the trash, tasks, runs and failures.
func (s *site) use() {
	s.do("image create kernel --format raw --file %s", s.write("kernel", strings.Repeat("k", 4096)))
	s.send(s.Key(), http.MethodPost, "/v1/vms", api.VM{Name: "direct", CPUs: 1, MemoryBytes: 64 << 20, Power: api.PowerOff,
		Boot: &api.DirectBoot{Kernel: "kernel", Args: "leak-developer-kernel"}}).want(http.StatusCreated)
	s.do("vm snapshot create db monday --memory")
	s.do("backup-store create vault --url %s --recovery-key-out %s", s.path("vault"), s.path("vault.key"))
	s.do("backup create db --name nightly")
	s.do("backup restore nightly --name copy --yes")
	s.do("vm delete copy --yes")
	s.do("vm delete direct --yes")
	s.send(s.Key(), http.MethodPatch, "/v1/vms/appliance",
		map[string]any{"ovf_properties": []api.OVFProperty{{Key: "password", Value: "leak-developer-edited"}}}).want(http.StatusOK)
	s.do("secret put app/key --yes --file %s", s.write("secret", "leak-developer-secret-second"))
	for _, command := range []string{"job run guest", "job run webhook", "job run host", "alert receiver test chat"} {
		s.Run(strings.Fields(command)...) // they may fail
	}
	for _, states := range []string{"/v1/host_rollouts", "/v1/certificate_states"} {
		harness.Until(s.t, time.Minute, "a command has failed with output", func() (bool, string) {
			body := s.send(s.Key(), http.MethodGet, states, nil).body
			return markerPattern.MatchString(body), body
		})
	}
}

func (s *site) path(name string) string { return filepath.Join(s.dir, name) }

func (s *site) write(name, text string) string {
	s.check(os.WriteFile(s.path(name), []byte(text), 0o600))
	return s.path(name)
}

func (s *site) read(path string) string {
	raw, err := os.ReadFile(path)
	s.check(err)
	return string(raw)
}

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *site) do(format string, args ...any) harness.Result {
	s.t.Helper()
	return s.Must(strings.Fields(fmt.Sprintf(format, args...))...)
}

// as runs a command with another key.
func (s *site) as(key, format string, args ...any) harness.Result {
	s.t.Helper()
	env := []string{"DEBVISOR_ADDR=" + s.Addresses()[0], "DEBVISOR_CACERT=" + s.CAFile(), "DEBVISOR_KEY=" + key}
	return harness.Run(s.t, env, strings.Fields(fmt.Sprintf(format, args...))...)
}

func (s *site) newKey(name, flags string) string {
	var shown api.ShownSecret
	s.check(json.Unmarshal([]byte(s.do("key create %s -o json %s", name, flags).Stdout), &shown))
	return shown.Key
}

type answer struct {
	t      *testing.T
	status int
	body   string
}

func (a answer) want(status int) answer {
	a.t.Helper()
	if a.status != status {
		a.t.Fatalf("got %d, want %d: %s", a.status, status, a.body)
	}
	return a
}

func (s *site) open(ctx context.Context, key, method, path string, body any) *http.Response {
	s.t.Helper()
	var raw []byte
	if body != nil {
		var err error
		raw, err = json.Marshal(body)
		s.check(err)
	}
	request, err := http.NewRequestWithContext(ctx, method, "https://"+s.Addresses()[0]+path, bytes.NewReader(raw))
	s.check(err)
	request.Header.Set("Authorization", "Bearer "+key)
	request.Header.Set("Content-Type", "application/json")
	response, err := s.http.Do(request)
	s.check(err)
	return response
}

func (s *site) send(key, method, path string, body any) answer {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), time.Minute)
	defer cancel()
	response := s.open(ctx, key, method, path, body)
	defer func() { _ = response.Body.Close() }()
	raw, err := io.ReadAll(response.Body)
	s.check(err)
	return answer{s.t, response.StatusCode, string(raw)}
}
