//go:build linux

package cli

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const webCertificate = `service_certificate "web" {
  names     = ["{node}.web.test"]
  directory = %q
  reload    = ["sh", "-c", "cd $DEBVISOR_HOST_ROOT/etc/web && cp cert.pem loaded && cat key.pem && [ ! -e broken ]"]
}
`

func TestAServiceCertificateIsDeliveredAndRotated(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	lines, _ := startDev(t, dir, 1, "--host-commands")
	u := &user{t: t, env: map[string]string{}}
	for _, line := range lines {
		name, value, _ := strings.Cut(line, "=")
		u.env[name] = value
	}
	apply := func(to string) string {
		return "apply -f " + writeIn(t, t.TempDir(), "web.hcl", fmt.Sprintf(webCertificate, to))
	}
	web := filepath.Join(dir, "node1/root/etc/web")
	read := func(name string) []byte {
		raw, _ := os.ReadFile(filepath.Join(web, name))
		return raw
	}
	settles := func(exit int, status ...string) tls.Certificate {
		t.Helper()
		u.exits(exit, "service-cert status web --wait -o wide", status...)
		pair, err := tls.X509KeyPair(read("loaded"), read("key.pem"))
		if info, _ := os.Stat(web + "/key.pem"); err != nil || info.Mode() != 0o600 {
			t.Fatalf("the reload command saw another certificate, or the key is not private: %v", err)
		}
		return pair
	}
	u.must(apply("/etc/web"))
	first := settles(statusDone, "valid on node1")
	u.says(apply("/etc/web"), "nothing to do")
	servesOnlyItsService(t, first, read("ca.pem"))

	writeIn(t, web, "broken", "")
	u.must("service-cert renew web")
	if settles(statusError, "failed on node1", "reload: exit status 1", "is not ready").Leaf.Equal(first.Leaf) {
		t.Error("the certificate was not replaced")
	}
	for _, args := range []string{"why service_certificate/web", "history certificate_state/web.node1"} {
		out := u.must(args + " -o json").out
		if !strings.Contains(out, "exit status 1") || strings.Contains(out, strings.Split(string(read("key.pem")), "\n")[2]) {
			t.Errorf("%s lacks the failure, or shows the key: %s", args, out)
		}
	}
	if err := errors.Join(os.Mkdir(web+"/own", 0o700), os.Symlink("own", web+"/link")); err != nil {
		t.Fatal(err)
	}
	writeIn(t, web, "own/key.pem", "precious")
	for to, refusal := range map[string]string{"/etc/web/own": "move it away", "/etc/web/link": "symbolic link"} {
		u.must(apply(to))
		if settles(statusError, refusal); string(read("own/key.pem")) != "precious" {
			t.Errorf("%s: a file was overwritten", to)
		}
	}
	u.refusedWithoutHostCommands(apply("/etc/web"), "service-cert renew web")
	u.says("service-cert list", "{node}.web.test")
	u.must("service-cert delete web --yes")
}

// servesOnlyItsService checks that an ordinary client accepts the certificate, and that an API client sends nothing to its holder.
func servesOnlyItsService(t *testing.T, pair tls.Certificate, ca []byte) {
	t.Helper()
	service := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { t.Error("the service got a request") }))
	service.TLS = &tls.Config{Certificates: []tls.Certificate{pair}}
	service.StartTLS()
	defer service.Close()
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: "node1.web.test"}); err != nil {
		t.Error(err)
	}
	c, err := client.New(client.Config{Addresses: []string{service.URL}, CACert: ca, ServerName: "node1.web.test", Timeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_, err = client.Resource[api.Node](c, api.KindNode).All(t.Context(), client.ListOptions{})
	if err == nil || !strings.Contains(err.Error(), "service certificate") {
		t.Errorf("an API client at the service: %v", err)
	}
}

func (u *user) refusedWithoutHostCommands(commands ...string) {
	u.t.Helper()
	u.must("apply -f " + writeIn(u.t, u.t.TempDir(), "role.hcl", "role \"most\" {\n rule {\n verbs = [\"*\"]\n kinds = [\"*\"]\n }\n}\n"))
	var created struct{ Key string }
	decodeJSON(u.t, u.must("key create most --role most -o json"), &created)
	most := &user{t: u.t, env: maps.Clone(u.env)}
	delete(most.env, "DEBVISOR_KEY_FILE")
	most.env["DEBVISOR_KEY"] = created.Key
	for _, args := range commands {
		if got := most.run(u.t, strings.Fields(args)...); got.status != statusForbidden || !strings.Contains(got.err, "host_command") {
			u.t.Errorf("%s: status %d: %s", args, got.status, got.err)
		}
	}
}
