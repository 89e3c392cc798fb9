//go:build e2e

package cluster_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/issuer"
)

// TestPeopleComeFromAProvider signs in at a real provider, on real processes:
// with a browser at a node that does not lead, and with a terminal.
func TestPeopleComeFromAProvider(t *testing.T) {
	t.Parallel()
	provider := issuer.Start(t)
	dir := t.TempDir()
	ca := filepath.Join(dir, "provider.pem")
	if err := os.WriteFile(ca, provider.PEM, 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.Start(t, harness.Options{})
	for _, n := range c.Nodes {
		n.Configure(fmt.Sprintf("outbound_allow = [\"127.0.0.0/8\"]\noutbound_ca = %q\n", ca))
	}
	declare := func(name, client, redirect string) {
		file := filepath.Join(dir, name+".hcl")
		text := fmt.Sprintf("oidc_provider %q {\n  issuer = %q\n  client_id = %q\n%s  grant \"ops\" {\n    roles = [\"developer\"]\n  }\n}\n", name, provider.URL, client, redirect)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c.Must("apply", "-f", file, "--yes")
	}
	secret := filepath.Join(dir, "secret")
	if err := os.WriteFile(secret, []byte(issuer.Secret+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	c.Must("secret", "put", "ops/oidc", "--file", secret)
	declare("corp", issuer.WebClient, fmt.Sprintf("  client_secret = secret(\"ops/oidc\")\n  redirect_url = %q\n", issuer.Callback))
	declare("terminal", issuer.PublicDeviceClient, "")

	follower := c.Others(c.Leader())[0]
	browser := harnessBrowser(t, c)
	get := func(path string, cookies []*http.Cookie, want int) *http.Response {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "https://"+follower.Address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		for _, k := range cookies {
			req.AddCookie(k)
		}
		resp, err := browser.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
		if resp.StatusCode != want {
			t.Fatalf("GET %s: %s, want %d", path, resp.Status, want)
		}
		return resp
	}
	away := get("/v1/oidc/corp/login", nil, http.StatusFound)
	back := provider.SignIn(t, away.Header.Get("Location"))
	query := url.Values{"code": back["code"], "state": back["state"]}.Encode()
	get(api.OIDCCallbackPath+"?"+query, nil, http.StatusUnauthorized)
	in := get(api.OIDCCallbackPath+"?"+query, away.Cookies(), http.StatusFound)
	get("/v1/vms", in.Cookies()[1:], http.StatusOK)
	get(api.OIDCCallbackPath+"?"+query, away.Cookies(), http.StatusUnauthorized) // the code is used up

	signInFromTerminal(t, c, provider, dir)
}

// signInFromTerminal enters the code that a terminal shows in a browser.
func signInFromTerminal(t *testing.T, c *harness.Cluster, provider *issuer.Issuer, dir string) {
	t.Helper()
	env := []string{"DEBVISOR_ADDR=" + strings.Join(c.Addresses(), ","), "DEBVISOR_CACERT=" + c.CAFile(), "XDG_CONFIG_HOME=" + dir}
	c.Must("user", "delete", issuer.Person, "--yes") // who comes from another provider is somebody else
	login := harness.StartProcess(t, filepath.Join(dir, "login.log"), env, harness.Binary(t), "login", "--oidc", "terminal")
	code := regexp.MustCompile(`enter the code (\S+)`)
	var shown []string
	harness.Until(t, time.Minute, "a code is shown", func() (bool, string) {
		shown = code.FindStringSubmatch(login.Log())
		return shown != nil, login.Log()
	})
	provider.EnterCode(t, shown[1])
	if status := login.Exit(t, time.Minute); status != 0 {
		t.Fatalf("login ends with %d: %s", status, login.Log())
	}
	if r := harness.Run(t, env, "whoami"); r.Status != 0 || !strings.Contains(r.Stdout, "user:"+issuer.Person) {
		t.Errorf("whoami: %v", r)
	}
	if r := c.Must("user", "show", issuer.Person); !strings.Contains(r.Stdout, "developer") {
		t.Errorf("the user: %s", r.Stdout)
	}
}

// harnessBrowser trusts the cluster's CA and goes where it is sent only when
// told to.
func harnessBrowser(t *testing.T, c *harness.Cluster) *http.Client {
	t.Helper()
	ca, err := os.ReadFile(c.CAFile())
	if err != nil {
		t.Fatal(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(ca)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}, Timeout: time.Minute,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
}
