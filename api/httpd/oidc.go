package httpd

import (
	"context"
	"crypto/subtle"
	"encoding/base64"
	"encoding/json"
	"errors"
	"net/http"
	"net/netip"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
)

const (
	// oidcCookie remembers in a browser what it was sent to a provider with. It
	// comes back with the provider's redirect, which a strict cookie would not.
	oidcCookie      = "__Host-debvisor-oidc"
	oidcCookieLife  = 10 * time.Minute
	oidcCookieMax   = 2 << 10 // bytes
	federateTimeout = 20 * time.Second
)

// OIDC sends people to providers, and lets those in who come back.
type OIDC interface {
	// Begin is where a browser has to go.
	Begin(ctx context.Context, p *api.OIDCProvider) (*OIDCBegun, error)
	// BeginDevice begins signing in with a browser elsewhere.
	BeginDevice(ctx context.Context, p *api.OIDCProvider) (*api.DeviceSignIn, error)
	// Federate has the leader ask the provider, and begin a session.
	Federate(ctx context.Context, in Federated) (*NewFederated, error)
}

// OIDCBegun is what proves, when a browser comes back, that it was sent by us.
type OIDCBegun struct {
	URL, State, Nonce, Verifier string
}

// Federated is what somebody shows who has signed in at a provider.
type Federated struct {
	Provider              string
	Code, Nonce, Verifier string     // of a browser
	DeviceCode            string     // or of a device
	From                  netip.Addr // the real peer
	Agent                 string
	RequestID             string
}

// NewFederated is a session that was begun. The secret is kept nowhere.
type NewFederated struct {
	Pending bool // the person has not finished; all else is empty
	User    string
	Session NewSession

	SlowDown bool // with Pending: the provider asks for a longer polling interval
}

type deviceBody struct {
	DeviceCode string `json:"device_code" maxLength:"2048" doc:"device code returned when the sign-in started"`
}

type oidcInput struct {
	Name string `path:"name" maxLength:"63" doc:"name of the OIDC provider"`
}

// callbackInput is what providers send browsers back with.
type callbackInput struct {
	Code         string `query:"code" maxLength:"4096"`
	State        string `query:"state" maxLength:"256"`
	Issuer       string `query:"iss" maxLength:"1024"`
	Error        string `query:"error" maxLength:"256"`
	Description  string `query:"error_description" maxLength:"4096"`
	URI          string `query:"error_uri" maxLength:"4096"`
	SessionState string `query:"session_state" maxLength:"4096"`
	Scope        string `query:"scope" maxLength:"4096"`
	AuthUser     string `query:"authuser" maxLength:"256"`
	Domain       string `query:"hd" maxLength:"256"`
	Prompt       string `query:"prompt" maxLength:"256"`
}

func (s *Server) registerOIDC() error {
	right := authz.Right{Verb: authz.Create, Kind: api.KindSession, Scope: authz.ScopePublic}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/oidc", right: right, answer: api.SignInWays{},
			summary: "List the available sign-in methods"}, (*exchange).signInWays),
		handle(s, route{method: http.MethodGet, path: "/v1/oidc/{name}/login", right: right, status: http.StatusFound,
			summary: "Redirect a browser to an OIDC provider for SSO", about: "The provider redirects back to /v1/oidc/callback."}, (*exchange).
			oidcLogin),
		handle(s, route{method: http.MethodGet, path: api.OIDCCallbackPath, right: right, status: http.StatusFound,
			summary: "Complete an SSO sign-in (OIDC redirect URI)", about: "The session is returned as a cookie."}, (*exchange).oidcCallback),
		handle(s, route{method: http.MethodPost, path: "/v1/oidc/{name}/device", right: right, answer: api.DeviceSignIn{},
			summary: "Start an SSO sign-in with the device flow", about: "For terminals (RFC 8628)."}, (*exchange).oidcDevice),
		handle(s, route{method: http.MethodPost, path: "/v1/oidc/{name}/device/session", right: right, body: deviceBody{}, bytes: VerbBytesMax, answer: api.SignedIn{}, status: http.StatusCreated,
			summary: "Poll for the result of a device flow sign-in",
			about:   "Status 202 means that the sign-in is still pending. The token is shown once and is sent like an API key."}, (*exchange).
			oidcDeviceSession))
}

// provider finds the provider of a request.
func (x *exchange) provider(name string) (*api.OIDCProvider, error) {
	if err := api.CheckName("name", name); err != nil {
		return nil, err
	}
	if x.s.cfg.OIDC == nil {
		return nil, api.Errorf(api.CodeUnavailable, "sign-in is not available on this node")
	}
	p := fsm.OIDCProviders.Get(x.s.cfg.Cluster.State().Read(), name)
	if p == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindOIDC, name)
	}
	return p, nil
}

// signInWays tells strangers the names of the providers, and nothing else of them.
func (x *exchange) signInWays(*noInput) error {
	out := api.SignInWays{Passwords: x.s.cfg.SignIn != nil, Providers: []string{}}
	out.NoQuorum = x.s.cutOff() != nil
	out.NoState = out.NoQuorum && x.s.cfg.Cluster.State().Index() == 0
	for p := range fsm.OIDCProviders.All(x.s.cfg.Cluster.State().Read()) {
		out.Providers = append(out.Providers, p.Name)
	}
	for p := range fsm.LDAPProviders.All(x.s.cfg.Cluster.State().Read()) {
		out.LDAP = append(out.LDAP, p.Name)
	}
	return x.answer(http.StatusOK, out)
}

// away is what oidcCookie holds.
type away struct {
	Provider string `json:"provider"`
	State    string `json:"state"`
	Nonce    string `json:"nonce"`
	Verifier string `json:"verifier"`
	Former   former `json:"former"` // that the browser has: it keeps that back when it returns
}

func (x *exchange) oidcLogin(in *loginInput) error {
	p, err := x.provider(in.Name)
	if err != nil {
		return err
	}
	if home := loginElsewhere(x.r, p); home != "" && !in.Redirected {
		http.Redirect(x.w, x.r, home, http.StatusFound)
		return nil
	}
	ctx, cancel := context.WithTimeout(x.ctx(), federateTimeout)
	defer cancel()
	begun, err := x.s.cfg.OIDC.Begin(ctx, p)
	if err != nil {
		return err
	}
	raw, err := json.Marshal(away{Provider: in.Name, State: begun.State, Nonce: begun.Nonce, Verifier: begun.Verifier, Former: x.inCookie()})
	if err != nil {
		return err
	}
	http.SetCookie(x.w, oidcCookieOf(base64.RawURLEncoding.EncodeToString(raw), int(oidcCookieLife/time.Second)))
	http.Redirect(x.w, x.r, begun.URL, http.StatusFound)
	return nil
}

func oidcCookieOf(value string, seconds int) *http.Cookie {
	return &http.Cookie{Name: oidcCookie, Value: value, Path: "/", MaxAge: seconds, Secure: true, HttpOnly: true, SameSite: http.SameSiteLaxMode}
}

// oidcCallback lets a browser in that comes back with what we sent it away with.
func (x *exchange) oidcCallback(in *callbackInput) error {
	sent, ok := x.sentAway()
	http.SetCookie(x.w, oidcCookieOf("", -1)) // good for one attempt
	if !ok || in.State == "" || subtle.ConstantTimeCompare([]byte(in.State), []byte(sent.State)) != 1 {
		return api.Errorf(api.CodeUnauthenticated, "this sign-in was started in another browser, or more than %v ago", oidcCookieLife).
			Do("sign in again")
	}
	p, err := x.provider(sent.Provider)
	if err != nil {
		return err
	}
	switch {
	case in.Issuer != "" && in.Issuer != p.Issuer:
		return api.Errorf(api.CodeUnauthenticated, "the response came from a different provider").On(api.KindOIDC, p.Name).Do("sign in again")
	case in.Error != "":
		return api.Errorf(api.CodeUnauthenticated, "rejected the sign-in: %s", api.CleanText(in.Error, api.NameLengthMax)).
			On(api.KindOIDC, p.Name).Do("sign in again, or contact the provider's administrator")
	case in.Code == "":
		return api.Invalid("code", "is required").Allow("the authorization code from the provider")
	}
	made, err := x.federate(Federated{Provider: p.Name, Code: in.Code, Nonce: sent.Nonce, Verifier: sent.Verifier})
	if err != nil {
		return err
	}
	if made.Pending {
		return api.Errorf(api.CodeUnavailable, "the sign-in is not finished").On(api.KindOIDC, p.Name).Do("sign in again")
	}
	had := x.inCookie()
	if had == (former{}) {
		had = sent.Former
	}
	x.endFormer(had, &made.Session)
	x.setSession(&made.Session)
	http.Redirect(x.w, x.r, "/", http.StatusFound)
	return nil
}

func (x *exchange) sentAway() (sent away, ok bool) {
	cookies := x.r.CookiesNamed(oidcCookie)
	if len(cookies) != 1 || len(cookies[0].Value) > oidcCookieMax {
		return sent, false
	}
	raw, err := base64.RawURLEncoding.DecodeString(cookies[0].Value)
	if err != nil || json.Unmarshal(raw, &sent) != nil {
		return sent, false
	}
	return sent, sent.State != "" && sent.Nonce != "" && sent.Verifier != ""
}

func (x *exchange) oidcDevice(in *oidcInput) error {
	p, err := x.provider(in.Name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(x.ctx(), federateTimeout)
	defer cancel()
	begun, err := x.s.cfg.OIDC.BeginDevice(ctx, p)
	if err != nil {
		return err
	}
	return x.answer(http.StatusOK, begun)
}

func (x *exchange) oidcDeviceSession(in *oidcInput) error {
	p, err := x.provider(in.Name)
	if err != nil {
		return err
	}
	var body deviceBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if body.DeviceCode == "" {
		return api.Invalid("device_code", "is required").Allow("the device code returned when the sign-in started")
	}
	made, err := x.federate(Federated{Provider: p.Name, DeviceCode: body.DeviceCode})
	if err != nil {
		return err
	}
	if made.Pending {
		return x.answer(http.StatusAccepted, api.SignedIn{SlowDown: made.SlowDown})
	}
	return x.answer(http.StatusCreated, api.SignedIn{User: made.User, Session: made.Session.Name, Expires: made.Session.Expires,
		Token: FormatSession(made.Session.Name, made.Session.Secret)})
}

func (x *exchange) federate(in Federated) (*NewFederated, error) {
	ctx, cancel := context.WithTimeout(x.ctx(), federateTimeout)
	defer cancel()
	in.From, in.Agent, in.RequestID = x.peer(), agentName(x.r), x.requestID
	made, err := x.s.cfg.OIDC.Federate(ctx, in)
	if err == nil && !made.Pending {
		_, err = x.barrier(ReadOptions{}) // the session is good at this node when the answer arrives
	}
	return made, tooMany(err)
}

// setSession hands a session to a browser.
func (x *exchange) setSession(s *NewSession) {
	x.setCookie(FormatSession(s.Name, s.Secret), s.Expires)
}

// setCookie lets a browser keep a session or key until then; zero: until it is closed.
func (x *exchange) setCookie(credential string, until time.Time) {
	http.SetCookie(x.w, &http.Cookie{Name: sessionCookie, Value: credential, Path: "/", Expires: until, Secure: true, HttpOnly: true, SameSite: http.SameSiteStrictMode})
}
