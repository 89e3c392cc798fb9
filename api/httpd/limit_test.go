package httpd_test

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/fsm"
)

// set changes the cluster's config.
func (c *fake) set(change func(*api.Config)) {
	c.tb.Helper()
	config := *fsm.Configs.Get(c.f.Read(), api.ConfigName)
	change(&config)
	e, err := fsm.Configs.Put(&config)
	if err != nil {
		c.tb.Fatal(err)
	}
	c.do(e)
}

// still lets the clock stand by which requests are counted.
func still(c *httpd.Config) {
	now := time.Now()
	c.Now = func() time.Time { return now }
}

// patient lets strangers ask as often as a test needs.
func (c *fake) patient() { c.set(func(cfg *api.Config) { cfg.AddressRate = api.RateMax }) }

// limited checks that an answer says who sent too much, how much is allowed
// and when to come back.
func (s *server) limited(a answer, allowed string) {
	s.tb.Helper()
	p := a.problem(s.tb)
	wait, err := strconv.Atoi(a.header.Get("Retry-After"))
	if a.status != http.StatusTooManyRequests || p.Code != api.CodeLimit || err != nil || wait < 1 || wait > 120 || p.RetryAfter != wait ||
		!strings.Contains(p.Allowed, allowed) || !strings.Contains(p.Next, strings.Replace(fmt.Sprintf("wait %v", time.Duration(wait)*time.Second), "m0s", "m", 1)) {
		s.tb.Errorf("got %d, Retry-After %q: %s", a.status, a.header.Get("Retry-After"), a.body)
	}
}

// TestStrangersAreHeardAHundredTimesAMinute sends what carries no good key by
// every way in, and counts what is answered as before.
func TestStrangersAreHeardAHundredTimesAMinute(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	ways := []func() answer{
		func() answer { return s.call("GET", "/v1/vms", "", "Authorization", "") },
		func() answer {
			return s.call("GET", "/v1/vms", "", "Authorization", "Bearer dvk_root_"+strings.Repeat("z", 52))
		},
		func() answer { return s.call("GET", "/v1/nothing", "", "Authorization", "") },
		func() answer { return s.call("PATCH", "/v1/vms/web", "", "Authorization", "") },
		func() answer { return s.call("GET", "/v1//vms", "", "Authorization", "") },
		func() answer { return s.call("GET", "/v1/events", "", "Authorization", "") },
		func() answer { return s.call("POST", "/v1/sessions", signInBody("ada", "x"), "Authorization", "") },
		func() answer { return s.call("GET", "/v1/vms/web/console?ticket=dvt_node1_x", "", "Authorization", "") },
		func() answer {
			return s.call("GET", "/v1/vms/web/console", "", "Authorization", "", "Connection", "Upgrade", "Upgrade", "websocket", "Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "MDEyMzQ1Njc4OWFiY2RlZg==")
		},
	}
	for i := range 100 {
		// The eighth way has a limit of its own, which is lower.
		if a := ways[i%len(ways)](); a.status == http.StatusTooManyRequests && i%len(ways) != 7 {
			t.Fatalf("request %d: got %d %s", i, a.status, a.body)
		}
	}
	for i, way := range ways {
		if a := way(); i != 7 {
			s.limited(a, "100 per minute")
		}
	}
	// Whoever has a key is not counted with them, and neither is who looks after the node.
	s.want(200, "GET", "/v1/vms", "")
	for range 200 {
		s.want(200, "GET", "/health/live", "", "Authorization", "")
	}
	for range 400 {
		s.call("GET", "/", "", "Authorization", "")
	}
	s.limited(s.call("GET", "/", "", "Authorization", ""), "600 per minute")
	s.limited(s.call("GET", "/health/live", "", "Authorization", ""), "600 per minute")
	if body := string(s.want(200, "GET", "/metrics", "").body); !strings.Contains(body, `debvisor_http_limited_total{caller="address",class="probe"} 2`) ||
		!strings.Contains(body, `debvisor_http_counted_callers{caller="address"} 2`) || !strings.Contains(body, `debvisor_http_counted_callers{caller="known"}`) {
		t.Errorf("the metrics tell something else:\n%s", body)
	}
}

func TestEveryClassOfAKeyHasALimitOfItsOwn(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.set(func(c *api.Config) { c.KeyRate = 10 })
	for range 10 {
		s.want(200, "GET", "/v1/vms", "")
	}
	a := s.call("GET", "/v1/vms", "")
	s.limited(a, "10 per minute")
	if p := a.problem(t); !strings.Contains(p.Message, "key:root") || !strings.Contains(p.Next, "key_rate") {
		t.Errorf("the problem does not say who and how: %s", a.body)
	}
	s.limited(s.call("GET", "/v1//vms", ""), "10 per minute") // what is refused early counts as well
	for i := range 5 {
		s.want(201, "PUT", "/v1/vms/v"+u(uint64(i)), vmBody("v"+u(uint64(i))))
	}
	s.limited(s.call("PUT", "/v1/vms/v9", vmBody("v9")), "5 per minute")
	if a := s.call("POST", "/v1/cluster/backup", `{"passphrase":"canary correct horse battery"}`); a.status == 429 {
		t.Errorf("the first export: %s", a.body)
	}
	s.limited(s.call("GET", "/v1/audit/verify", ""), "1 per minute")
	conn, _, err := s.socket(t.Context(), "/v1/events", "")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = conn.CloseNow() }()
	_, resp, err := s.socket(t.Context(), "/v1/events", "")
	if err == nil || resp.StatusCode != http.StatusTooManyRequests || resp.Header.Get("Retry-After") == "" {
		t.Errorf("a second stream: %v, %+v", err, resp)
	}
	other := s.key(t, "ci", api.RoleViewer)
	s.want(200, "GET", "/v1/vms", "", "Authorization", other)
	s.set(func(c *api.Config) { c.KeyRate = 1000 })
	s.want(200, "GET", "/v1/vms", "") // the new limit counts at once
}

func (s *server) key(t *testing.T, name, role string) string {
	t.Helper()
	secret, hash := httpd.NewSecret()
	s.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: name, Hash: hash, Role: role}))
	return "Bearer " + httpd.FormatKey(name, secret)
}

func TestUsersAreCountedByName(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`, still)
	ada, again := s.signIn(t, adasPassword), s.signIn(t, adasPassword)
	s.set(func(c *api.Config) { c.UserRate = 10 })
	read := 0
	for a := range 12 {
		token := ada
		if a%2 == 1 {
			token = again // another session of the same user
		}
		if got := s.call("GET", "/v1/vms", "", "Authorization", token); got.status == 200 {
			read++
		} else {
			s.limited(got, "10 per minute")
		}
	}
	if read != 10 {
		t.Errorf("%d reads of ten were answered", read)
	}
	s.want(200, "GET", "/v1/vms", "")
}

func TestOnlyTrustedProxiesSayWhoAsks(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.do(fsm.CreateKey.Entry(fsm.KeyCreate{Name: "far", Hash: httpd.HashSecret(strings.Repeat("f", 52)), Role: api.RoleViewer, Addresses: []string{"203.0.113.0/24", "2001:db8::/32"}}))
	far := "Bearer " + httpd.FormatKey("far", strings.Repeat("f", 52))
	try := func(want int, forwarded ...string) {
		t.Helper()
		req := s.request("GET", "/v1/vms", "", "Authorization", far)
		req.Header["X-Forwarded-For"] = forwarded
		if a := s.send(req); a.status != want {
			t.Errorf("forwarded for %q: got %d %s, want %d", forwarded, a.status, a.body, want)
		}
	}
	try(403, "203.0.113.7") // nobody is trusted
	s.set(func(c *api.Config) { c.TrustedProxies = []string{"192.0.2.0/24"} })
	try(403, "203.0.113.7") // the peer is no proxy
	s.set(func(c *api.Config) { c.TrustedProxies = []string{"127.0.0.0/8", "192.0.2.0/24"} })
	try(200, "203.0.113.7")
	try(200, "2001:db8::1")
	try(200, "203.0.113.7, 192.0.2.5")
	try(200, "203.0.113.7", "192.0.2.5")
	try(403, "203.0.113.7, 198.51.100.1")                           // what a stranger wrote before it came to the proxy
	try(403)                                                        // the proxy says nothing
	try(403, "")                                                    //
	try(403, "somebody")                                            //
	try(403, "203.0.113.7, unknown")                                //
	try(403, "203.0.113.7:443")                                     // with a port it is no address
	try(403, strings.Repeat("192.0.2.5,", 40)+"192.0.2.5")          // only proxies, and too many of them
	try(403, "203.0.113.7,"+strings.Repeat("192.0.2.5,", 64)+"::1") //
}

func TestAStrangerBehindAProxyIsNotTheProxy(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	s.set(func(c *api.Config) { c.TrustedProxies, c.AddressRate = []string{"127.0.0.1/32"}, 10 })
	for i := range 30 { // addresses of one network
		a := s.call("GET", "/v1/vms", "", "Authorization", "", "X-Forwarded-For", fmt.Sprintf("2001:db8::%x:1", i))
		if want := 401; i < 10 && a.status != want {
			t.Errorf("request %d: got %d, want %d", i, a.status, want)
		} else if i >= 10 {
			s.limited(a, "10 per minute")
		}
	}
	s.want(401, "GET", "/v1/vms", "", "Authorization", "", "X-Forwarded-For", "2001:db8:0:1::1")
	s.want(401, "GET", "/v1/vms", "", "Authorization", "")
}

func TestOtherOriginsMayCallWhenTheyAreNamed(t *testing.T) {
	t.Parallel()
	s := newServer(t, still)
	preflight := func(origin string) answer {
		return s.call("OPTIONS", "/v1/vms/web", "", "Authorization", "", "Origin", origin, "Access-Control-Request-Method", "PUT", "Access-Control-Request-Headers", "authorization")
	}
	const origin = "https://panel.example.net"
	if a := preflight(origin); a.status != 401 || a.header.Get("Access-Control-Allow-Origin") != "" {
		t.Errorf("nothing is named: got %d %v", a.status, a.header)
	}
	s.set(func(c *api.Config) { c.Origins = []string{origin} })
	a := preflight(origin)
	if a.status != 204 || a.header.Get("Access-Control-Allow-Origin") != origin || !strings.Contains(a.header.Get("Access-Control-Allow-Methods"), "PUT") ||
		!strings.Contains(a.header.Get("Access-Control-Allow-Headers"), "Authorization") || a.header.Get("Access-Control-Allow-Credentials") != "" || a.header.Get("Vary") != "Origin" {
		t.Errorf("the page that is named: got %d %v", a.status, a.header)
	}
	for _, evil := range []string{"https://evil.example", "null", "http://panel.example.net", "https://panel.example.net.evil.example", "https://panel.example.net:8443", "https://PANEL.example.net"} {
		if a := preflight(evil); a.status != 401 || a.header.Get("Access-Control-Allow-Origin") != "" || a.header.Get("Vary") != "Origin" {
			t.Errorf("%s: got %d %v", evil, a.status, a.header)
		}
		if a := s.want(200, "GET", "/v1/vms", "", "Origin", evil); a.header.Get("Access-Control-Allow-Origin") != "" {
			t.Errorf("%s may read an answer", evil)
		}
	}
	if a := s.want(200, "GET", "/v1/vms", "", "Origin", origin); a.header.Get("Access-Control-Allow-Origin") != origin || !strings.Contains(a.header.Get("Access-Control-Expose-Headers"), "X-Debvisor-Index") {
		t.Errorf("an answer for the page that is named: %v", a.header)
	}
	conn, _, err := s.socket(t.Context(), "/v1/events", origin)
	if err != nil {
		t.Fatal(err)
	}
	_ = conn.CloseNow()
	if _, resp, err := s.socket(t.Context(), "/v1/events", "https://evil.example"); err == nil || resp.StatusCode != 403 {
		t.Errorf("a stream of another page: %v", err)
	}
}
