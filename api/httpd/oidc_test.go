package httpd_test

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster/signin"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// provider is one that vouches for whoever it is told to.
type provider struct {
	who plugins.OIDCPerson
	err error
	saw plugins.OIDCBegun
}

func (p *provider) Begin(context.Context, *api.OIDCProvider) (*plugins.OIDCBegun, error) {
	return &plugins.OIDCBegun{URL: "https://login.example/auth?x=1", State: "the-state", Nonce: "the-nonce", Verifier: "the-verifier"}, p.err
}

func (p *provider) Finish(_ context.Context, _ *api.OIDCProvider, code string, begun plugins.OIDCBegun) (*plugins.OIDCPerson, error) {
	if p.saw = begun; code != "good" {
		return nil, api.Errorf(api.CodeUnauthenticated, "refused")
	}
	return &p.who, p.err
}

func (p *provider) BeginDevice(context.Context, *api.OIDCProvider) (*api.DeviceSignIn, error) {
	return &api.DeviceSignIn{Provider: "corp", URL: "https://login.example/device", Code: "ABCD", DeviceCode: "good", IntervalSeconds: 1, ExpiresSeconds: 60}, nil
}

func (p *provider) FinishDevice(ctx context.Context, row *api.OIDCProvider, code string) (*plugins.OIDCPerson, error) {
	if code == "early" {
		return nil, plugins.ErrOIDCPending
	}
	if code == "hasty" {
		return nil, plugins.ErrOIDCSlowDown
	}
	return p.Finish(ctx, row, code, plugins.OIDCBegun{})
}

// front is httpd.OIDC over a desk.
type front struct {
	*provider
	desk *signin.Desk
}

func (f front) Begin(ctx context.Context, row *api.OIDCProvider) (*httpd.OIDCBegun, error) {
	begun, err := f.provider.Begin(ctx, row)
	if err != nil {
		return nil, err
	}
	out := httpd.OIDCBegun(*begun)
	return &out, nil
}

func (f front) Federate(ctx context.Context, in httpd.Federated) (*httpd.NewFederated, error) {
	s, user, err := f.desk.Federate(ctx, signin.Federated{Provider: in.Provider, Code: in.Code, DeviceCode: in.DeviceCode, From: in.From, Agent: in.Agent,
		Begun: plugins.OIDCBegun{Nonce: in.Nonce, Verifier: in.Verifier}})
	if errors.Is(err, plugins.ErrOIDCPending) {
		return &httpd.NewFederated{Pending: true, SlowDown: errors.Is(err, plugins.ErrOIDCSlowDown)}, nil
	}
	if err != nil {
		return nil, err
	}
	return &httpd.NewFederated{User: user, Session: httpd.NewSession{Name: s.Name, Secret: s.Secret, Expires: s.Expires}}, nil
}

const corpBody = `{"issuer":"https://login.example","client_id":"debvisor","redirect_url":"https://panel.example/v1/oidc/callback",
	"grants":[{"group":"ops","roles":["operator"]},{"group":"dev","roles":["developer"],"tenants":["default"]}]}`

func withProvider(t testing.TB) (*server, *provider) {
	t.Helper()
	c, p := newFake(t), &provider{who: plugins.OIDCPerson{Subject: "1", Username: "Ada@Example.com", FullName: "Ada", Groups: []string{"staff", "ops"}}}
	desk, err := signin.New(signin.Config{Cluster: c, OIDC: p})
	if err != nil {
		t.Fatal(err)
	}
	s := c.serve(func(cfg *httpd.Config) { cfg.OIDC = front{p, desk} })
	s.want(201, "PUT", "/v1/oidc_providers/corp", corpBody)
	return s, p
}

// goAway begins as a browser does, and returns its cookie.
func goAway(s *server, more ...string) string {
	s.tb.Helper()
	a := s.want(302, "GET", "/v1/oidc/corp/login", "", append([]string{"Authorization", ""}, more...)...)
	cookie := a.header.Get("Set-Cookie")
	for _, want := range []string{"__Host-debvisor-oidc=", "HttpOnly", "Secure", "SameSite=Lax", "Max-Age=600", "Path=/"} {
		if !strings.Contains(cookie, want) {
			s.tb.Errorf("the cookie lacks %s: %s", want, cookie)
		}
	}
	if at := a.header.Get("Location"); at != "https://login.example/auth?x=1" {
		s.tb.Errorf("sent to %s", at)
	}
	value, _, _ := strings.Cut(cookie, ";")
	return value
}

func TestABrowserComesBackFromAProvider(t *testing.T) {
	t.Parallel()
	s, p := withProvider(t)
	cookie := goAway(s)
	a := s.want(302, "GET", "/v1/oidc/callback?code=good&state=the-state&session_state=x&iss=https%3A%2F%2Flogin.example", "", "Authorization", "", "Cookie", cookie)
	if p.saw.Nonce != "the-nonce" || p.saw.Verifier != "the-verifier" {
		t.Errorf("the provider was asked with %+v", p.saw)
	}
	var session string
	for _, c := range a.header.Values("Set-Cookie") {
		if strings.HasPrefix(c, "__Host-debvisor=") {
			session, _, _ = strings.Cut(c, ";")
			if !strings.Contains(c, "SameSite=Strict") || !strings.Contains(c, "HttpOnly") || !strings.Contains(c, "Secure") {
				t.Errorf("the session's cookie: %s", c)
			}
		}
	}
	if s.want(200, "GET", "/v1/vms", "", "Authorization", "", "Cookie", session); a.header.Get("Location") != "/" {
		t.Errorf("sent to %s", a.header.Get("Location"))
	}
	u := fsm.Users.Get(s.f.Read(), "ada-example-com")
	if u == nil || u.Provider != "corp" || u.Subject != "1" || strings.Join(u.Roles, ",") != "operator" || u.FullName != "Ada" {
		t.Fatalf("the user is %+v", u)
	}
}

// TestWhoComesBackFromAProviderEndsTheSessionBefore: the browser shows it when it goes
// there, and not when it comes back from another site.
func TestWhoComesBackFromAProviderEndsTheSessionBefore(t *testing.T) {
	t.Parallel()
	s, _ := withProvider(t)
	comeBack := func(away string) string {
		a := s.want(302, "GET", "/v1/oidc/callback?code=good&state=the-state", "", "Authorization", "", "Cookie", away)
		for _, c := range a.header.Values("Set-Cookie") {
			if strings.HasPrefix(c, "__Host-debvisor=") {
				session, _, _ := strings.Cut(c, ";")
				return session
			}
		}
		t.Fatal("there is no session")
		return ""
	}
	first := comeBack(goAway(s))
	away := goAway(s, "Cookie", first)
	if _, secret, _ := strings.Cut(first, "="); strings.Contains(away, secret) {
		t.Error("the cookie that other sites have sent shows the session")
	}
	s.want(401, "GET", "/v1/oidc/callback?code=good&state=other", "", "Authorization", "", "Cookie", away)
	s.want(200, "GET", "/v1/vms", "", "Authorization", "", "Cookie", first)
	second := comeBack(away)
	s.want(401, "GET", "/v1/vms", "", "Authorization", "", "Cookie", first)
	s.want(200, "GET", "/v1/vms", "", "Authorization", "", "Cookie", second)
}

func TestABrowserThatDidNotBeginComesNotIn(t *testing.T) {
	t.Parallel()
	s, _ := withProvider(t)
	cookie := goAway(s)
	for what, tt := range map[string]struct {
		query, cookie string
		want          int
	}{
		"no cookie":          {"?code=good&state=the-state", "", 401},
		"another state":      {"?code=good&state=other", cookie, 401},
		"no state":           {"?code=good", cookie, 401},
		"no code":            {"?state=the-state", cookie, 400},
		"a forged code":      {"?code=forged&state=the-state", cookie, 401},
		"another issuer":     {"?code=good&state=the-state&iss=https%3A%2F%2Fevil.example", cookie, 401},
		"the provider's no":  {"?error=access_denied&state=the-state", cookie, 401},
		"a cookie of junk":   {"?code=good&state=the-state", "__Host-debvisor-oidc=junk", 401},
		"two cookies":        {"?code=good&state=the-state", cookie + "; " + cookie, 401},
		"a huge cookie":      {"?code=good&state=the-state", "__Host-debvisor-oidc=" + strings.Repeat("a", 3000), 401},
		"a foreign argument": {"?code=good&state=the-state&next=https%3A%2F%2Fevil.example", cookie, 400},
	} {
		a := s.call("GET", "/v1/oidc/callback"+tt.query, "", "Authorization", "", "Cookie", tt.cookie)
		if a.status != tt.want || strings.Contains(strings.Join(a.header.Values("Set-Cookie"), ";"), "__Host-debvisor=") {
			t.Errorf("%s: got %d %s, want %d", what, a.status, a.body, tt.want)
		}
	}
	s.want(404, "GET", "/v1/oidc/nobody/login", "", "Authorization", "")
	if n := fsm.Users.Len(s.f.Read()); n != 0 {
		t.Errorf("%d users were made", n)
	}
}

func TestWhatAProviderSaysCountsAtEachSignIn(t *testing.T) {
	t.Parallel()
	s, p := withProvider(t)
	enter := func(want int) string {
		t.Helper()
		a := s.want(want, "POST", "/v1/oidc/corp/device/session", `{"device_code":"good"}`, "Authorization", "")
		if want != 201 {
			return ""
		}
		var in api.SignedIn
		a.into(t, &in)
		return "Bearer " + in.Token
	}
	s.want(200, "POST", "/v1/oidc/corp/device", "", "Authorization", "")
	s.want(202, "POST", "/v1/oidc/corp/device/session", `{"device_code":"early"}`, "Authorization", "")
	s.want(400, "POST", "/v1/oidc/corp/device/session", `{}`, "Authorization", "")
	ada := enter(201)
	s.want(200, "GET", "/v1/nodes", "", "Authorization", ada)
	p.who.Groups = []string{"dev"}
	again := enter(201)
	for what, token := range map[string]string{"the new session": again, "the former one": ada} {
		if a := s.call("GET", "/v1/nodes", "", "Authorization", token); a.status != http.StatusForbidden {
			t.Errorf("%s: got %d, although the group is gone", what, a.status)
		}
	}
	p.who.Groups = nil
	enter(403)
	p.who.Groups, p.who.Subject = []string{"ops"}, "2"
	enter(409) // somebody else with that name
	p.who.Subject = "1"
	s.want(409, "POST", "/v1/users/ada-example-com/password", `{"password":"canary tramway olive quartz"}`)
	s.want(400, "POST", "/v1/users", `{"name":"eve","roles":["viewer"],"provider":"corp","subject":"9"}`)
	s.want(201, "POST", "/v1/users", `{"name":"bob","roles":["viewer"]}`)
	p.who.Username = "bob"
	enter(409) // who signs in with a password
	p.who.Username = "../"
	enter(403)
	p.who.Username = "Ada@Example.com"
	last := enter(201)
	s.want(200, "GET", "/v1/nodes", "", "Authorization", last)
	s.want(200, "PUT", "/v1/config/cluster", `{"factor_roles":["operator"]}`, "If-Match", s.tag("/v1/config/cluster"))
	enter(403) // a second factor is wanted, and the provider says of none
	p.who.SecondFactor = true
	last = enter(201)
	s.want(200, "GET", "/v1/nodes", "", "Authorization", last)
	s.want(204, "DELETE", "/v1/oidc_providers/corp", "", "If-Match", "*")
	s.want(401, "GET", "/v1/nodes", "", "Authorization", last)
	enter(404)
}

func TestPendingDeviceSignInPassesOnSlowDown(t *testing.T) {
	t.Parallel()
	s, _ := withProvider(t)
	for code, want := range map[string]bool{"early": false, "hasty": true} {
		var in api.SignedIn
		a := s.want(202, "POST", "/v1/oidc/corp/device/session", `{"device_code":"`+code+`"}`, "Authorization", "")
		a.into(t, &in)
		if in.SlowDown != want || in.Token != "" {
			t.Errorf("%s: slow_down is %v; want %v and no token", code, in.SlowDown, want)
		}
	}
}

func TestABrowserBeginsAtTheHostOfTheRedirectURL(t *testing.T) {
	t.Parallel()
	s, _ := withProvider(t)
	const login = "/v1/oidc/corp/login"
	a := s.want(302, "GET", login, "", "Authorization", "", "Accept", "text/html")
	path, found := strings.CutPrefix(a.header.Get("Location"), "https://panel.example")
	if !found || a.header.Get("Set-Cookie") != "" {
		t.Fatalf("got %v", a.header)
	}
	a = s.want(302, "GET", path, "", "Authorization", "", "Accept", "text/html") // as behind a proxy that changes Host
	if !strings.HasPrefix(a.header.Get("Location"), "https://login.example") || a.header.Get("Set-Cookie") == "" {
		t.Errorf("got %v", a.header)
	}
}

func TestABrowserSeesAFailedSignInAsAPage(t *testing.T) {
	t.Parallel()
	s, _ := withProvider(t)
	for path, status := range map[string]int{"nobody/login": 404, "callback?state=other": 401, "callback?x=1": 400,
		"callback?state=the-state&error=%3Cscript%3E": 401} {
		a := s.call("GET", "/v1/oidc/"+path, "", "Authorization", "", "Accept", "text/html", "Cookie", goAway(s))
		page := strings.HasPrefix(a.header.Get("Content-Type"), "text/html")
		if a.status != status || !page || strings.Contains(string(a.body), "<script") {
			t.Errorf("%s: got %d %s", path, a.status, a.body)
		}
	}
}

func TestOIDCAccountsKeepTheirNames(t *testing.T) {
	t.Parallel()
	s, p := withProvider(t)
	const path = "/v1/oidc_providers/corp"
	s.want(200, "PUT", path, `{"suffix_taken_names":true,`+corpBody[1:], "If-Match", s.tag(path))
	enter := func(subject, login string) string {
		p.who.Subject = subject
		p.who.Username = login
		var in api.SignedIn
		s.want(201, "POST", "/v1/oidc/corp/device/session", `{"device_code":"good"}`, "Authorization", "").into(t, &in)
		return in.User
	}
	for _, c := range [][3]string{
		{"1", "j-rg", "j-rg"}, {"1", "Jörg", "j-rg"}, // an account of an earlier release
		{"a", "Jörg Weiß", "jorg-weiss"}, {"a", "renamed", "jorg-weiss"},
		{"1", "visitor", "visitor"}, // another issuer may use a serial number again
	} {
		if got := enter(c[0], c[1]); got != c[2] {
			t.Errorf("%v: got %s", c, got)
		}
	}
	for _, login := range []string{"jorg.weiss", "李明"} {
		if name := enter("2", login); name == "jorg-weiss" || enter("2", login) != name {
			t.Errorf("%s has no stable name of its own: %s", login, name)
		}
	}
}
