package httpd_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pquerna/otp"
	"github.com/pquerna/otp/totp"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authn"
	"github.com/debvisor/debvisor/fsm"
)

// sealer turns secrets round, so that the tests tell sealed from open ones.
type sealer struct{}

// SealFactor implements signin.Sealer.
func (sealer) SealFactor(_ context.Context, user string, secret []byte) (string, []byte, error) {
	return "k1", turned(append([]byte(user+"/"), secret...)), nil
}

// OpenFactor implements signin.Sealer.
func (sealer) OpenFactor(user, keyID string, sealed []byte) ([]byte, error) {
	secret, ok := bytes.CutPrefix(turned(sealed), []byte(user+"/"))
	if !ok || keyID != "k1" {
		return nil, errors.New("sealed for somebody else")
	}
	return secret, nil
}

func turned(in []byte) []byte {
	out := bytes.Clone(in)
	for i := range out {
		out[i] ^= 0xff
	}
	return out
}

// clock is the time of the log, which a test may set.
func (c *fake) clock() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.now.IsZero() {
		return time.Now()
	}
	return c.now
}

// wait moves the time on, so that the device shows another code.
func (c *fake) wait(by time.Duration) {
	at := c.clock().Add(by)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.now = at.UTC()
}

// device is what makes codes.
type device struct {
	s      *server
	secret string
	codes  []string // for recovery
}

func (d *device) code() string {
	d.s.tb.Helper()
	code, err := totp.GenerateCodeCustom(d.secret, d.s.clock(), totp.ValidateOpts{Period: 30, Digits: otp.DigitsSix})
	if err != nil {
		d.s.tb.Fatal(err)
	}
	return code
}

// next is a code that was not used yet.
func (d *device) next() string {
	d.s.wait(2 * api.FactorPeriod)
	return d.code()
}

// text is a body of pairs of names and texts.
func text(pairs ...string) string {
	m := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = pairs[i+1]
	}
	raw, _ := json.Marshal(m)
	return string(raw)
}

// enrol turns the second factor of whose session it is on.
func (s *server) enrol(t *testing.T, session, password string) *device {
	t.Helper()
	var made api.FactorSecret
	s.want(201, "POST", "/v1/factor", text("password", password), "Authorization", session).into(t, &made)
	d := &device{s: s, secret: made.Secret}
	if !strings.Contains(made.URL, made.Secret) || !strings.HasPrefix(made.URL, "otpauth://totp/") {
		t.Fatalf("got %+v", made)
	}
	var codes api.RecoveryCodes
	s.want(200, "POST", "/v1/factor/confirm", text("code", d.code()), "Authorization", session).into(t, &codes)
	if d.codes = codes.Codes; len(d.codes) != api.RecoveryCodesNew {
		t.Fatalf("got %d codes", len(d.codes))
	}
	return d
}

// signInWith is the Authorization header of a new session of ada with a code.
func (s *server) signInWith(t *testing.T, code string) string {
	t.Helper()
	var in api.SignedIn
	s.want(201, "POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", code), "Authorization", "").into(t, &in)
	if !in.SecondFactor {
		t.Fatalf("got %+v", in)
	}
	return "Bearer " + in.Token
}

func TestASecondFactorIsAskedForOnceItIsConfirmed(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	other, ada := s.signIn(t, adasPassword), s.signIn(t, adasPassword)
	s.want(403, "POST", "/v1/factor", text("password", "a wrong guess"), "Authorization", ada)
	s.want(201, "POST", "/v1/factor", text("password", adasPassword), "Authorization", ada)
	s.signIn(t, adasPassword) // it does not count yet
	s.want(403, "POST", "/v1/factor/confirm", text("code", "000000"), "Authorization", ada)
	d := s.enrol(t, ada, adasPassword)
	s.want(401, "GET", "/v1/vms", "", "Authorization", other)
	s.want(200, "GET", "/v1/vms", "", "Authorization", ada)
	var id api.Identity
	if s.want(200, "GET", "/v1/session", "", "Authorization", ada).into(t, &id); !id.SecondFactor || id.Enrol {
		t.Errorf("got %+v", id)
	}
	s.want(409, "POST", "/v1/factor", text("password", adasPassword), "Authorization", ada)
	s.want(409, "POST", "/v1/factor/confirm", text("code", d.next()), "Authorization", ada)

	asked := s.want(401, "POST", "/v1/sessions", signInBody("ada", adasPassword), "Authorization", "").problem(t)
	if asked.Field != "code" {
		t.Errorf("what is missing is %q: %+v", asked.Field, asked)
	}
	wrong := s.want(401, "POST", "/v1/sessions", text("user", "ada", "password", "a wrong guess", "code", d.code()), "Authorization", "").problem(t)
	if wrong.Field == "code" {
		t.Error("a wrong password is told from a right one")
	}
	s.want(200, "GET", "/v1/vms", "", "Authorization", s.signInWith(t, d.next()))
}

func TestACodeIsGoodOnceAtHoweverManyNodes(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	d := s.enrol(t, s.signIn(t, adasPassword), adasPassword)
	code := d.next()
	const doors = 8
	in := make(chan int, doors)
	var wait sync.WaitGroup
	for range doors {
		wait.Go(func() {
			in <- s.call("POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", code), "Authorization", "").status
		})
	}
	wait.Wait()
	close(in)
	good := 0
	for status := range in {
		switch status {
		case 201:
			good++
		case 401, 429:
		default:
			t.Errorf("got %d", status)
		}
	}
	if good != 1 {
		t.Errorf("one code let %d people in", good)
	}
	s.wait(authn.BackoffMax)
	s.want(401, "POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", code), "Authorization", "")
}

// Two leaders, or one that is being replaced, may have checked the same code:
// the log decides.
func TestApplyUsesACodeUp(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	s.enrol(t, s.signIn(t, adasPassword), adasPassword)
	f, credential := fsm.Factors.Get(s.f.Read(), "ada"), fsm.Credentials.Get(s.f.Read(), "ada")
	begin := func(name string, use *fsm.FactorUse) api.Code {
		_, err := s.Propose(t.Context(), fsm.BeginSession.Entry(fsm.SessionBegin{Name: name, User: "ada", Hash: strings.Repeat("a", 64),
			Expires: s.clock().Add(time.Hour).UTC(), Credential: credential.Modified, Factor: use}))
		return api.CodeOf(err)
	}
	next := &fsm.FactorUse{Enrolled: f.Enrolled, Step: f.Step + 1}
	for _, c := range []struct {
		what string
		use  *fsm.FactorUse
		want api.Code
	}{
		{"none", nil, api.CodeUnauthenticated}, {"empty", &fsm.FactorUse{Enrolled: f.Enrolled}, api.CodeUnauthenticated},
		{"used", &fsm.FactorUse{Enrolled: f.Enrolled, Step: f.Step}, api.CodeUnauthenticated},
		{"of another secret", &fsm.FactorUse{Enrolled: f.Enrolled - 1, Step: f.Step + 1}, api.CodeUnauthenticated},
		{"recovery that is not there", &fsm.FactorUse{Enrolled: f.Enrolled, Recovery: strings.Repeat("0", 64)}, api.CodeUnauthenticated},
		{"good", next, ""}, {"good twice", next, api.CodeUnauthenticated},
		{"recovery", &fsm.FactorUse{Enrolled: f.Enrolled, Recovery: f.Codes[3]}, ""},
		{"recovery twice", &fsm.FactorUse{Enrolled: f.Enrolled, Recovery: f.Codes[3]}, api.CodeUnauthenticated},
	} {
		if got := begin("s-"+strings.ReplaceAll(c.what, " ", "-"), c.use); got != c.want {
			t.Errorf("%s: got %q, want %q", c.what, got, c.want)
		}
	}
}

func TestARecoveryCodeIsGoodOnceAndCanBeReplaced(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	ada := s.signIn(t, adasPassword)
	d := s.enrol(t, ada, adasPassword)
	s.signInWith(t, strings.ToUpper(d.codes[0]))
	s.want(401, "POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", d.codes[0]), "Authorization", "")
	var f api.Factor
	if s.want(200, "GET", "/v1/factors/ada", "").into(t, &f); f.CodesLeft != api.RecoveryCodesNew-1 || !f.Confirmed {
		t.Errorf("got %+v", f)
	}
	ada = s.signInWith(t, d.codes[1])
	var more api.RecoveryCodes
	s.want(200, "POST", "/v1/factor/codes", text("code", d.next()), "Authorization", ada).into(t, &more)
	s.want(401, "POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", d.codes[2]), "Authorization", "")
	s.signInWith(t, more.Codes[0])
}

func TestASecondFactorIsTurnedOffByItsUserOrAnAdmin(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["operator"]`)
	ada := s.signIn(t, adasPassword)
	d := s.enrol(t, ada, adasPassword)
	s.want(403, "POST", "/v1/factor/disable", text("password", "a wrong guess", "code", d.next()), "Authorization", ada)
	s.want(403, "POST", "/v1/factor/disable", text("password", adasPassword, "code", "000000"), "Authorization", ada)
	s.want(403, "DELETE", "/v1/factors/ada", "", "Authorization", ada)
	s.want(204, "POST", "/v1/factor/disable", text("password", adasPassword, "code", d.next()), "Authorization", ada)
	var id api.Identity
	if s.want(200, "GET", "/v1/session", "", "Authorization", ada).into(t, &id); id.SecondFactor {
		t.Errorf("got %+v", id)
	}
	again := s.signIn(t, adasPassword)
	d = s.enrol(t, again, adasPassword)
	s.want(204, "DELETE", "/v1/factors/ada", "")
	last := s.log[len(s.log)-1]
	if last.Op != fsm.ResetFactor.Op() || last.By != "key:root" {
		t.Errorf("the journal says %s by %s", last.Op, last.By)
	}
	s.want(401, "GET", "/v1/vms", "", "Authorization", again)
	s.signIn(t, adasPassword)
	s.want(404, "DELETE", "/v1/factors/ada", "")
	s.want(400, "POST", "/v1/factor", text("password", adasPassword)) // a key has none
	_ = d
	for _, r := range s.log {
		if strings.HasPrefix(r.Op, "factor.") && (r.Origin == nil || r.Origin.From != "127.0.0.1") {
			t.Errorf("%s by %s came from %+v", r.Op, r.By, r.Origin)
		}
	}
}

// TestARepeatedRequestAboutASecondFactorSaysWhatBecameOfTheFirst: its answer may
// have been lost.
func TestARepeatedRequestAboutASecondFactorSaysWhatBecameOfTheFirst(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	ada := s.signIn(t, adasPassword)
	d := s.enrol(t, ada, adasPassword)
	code := d.next()
	s.want(200, "POST", "/v1/factor/codes", text("code", code), "Authorization", ada, "Idempotency-Key", "codes")
	a := s.want(409, "POST", "/v1/factor/codes", text("code", code), "Authorization", ada, "Idempotency-Key", "codes")
	if !strings.Contains(string(a.body), "debvisor mfa codes") {
		t.Errorf("it does not say how to get codes: %s", a.body)
	}
	s.want(403, "POST", "/v1/factor/disable", text("password", adasPassword, "code", "000000"), "Authorization", ada, "Idempotency-Key", "off")
	off := text("password", adasPassword, "code", d.next())
	for range 2 {
		s.want(204, "POST", "/v1/factor/disable", off, "Authorization", ada, "Idempotency-Key", "off")
	}
	s.want(409, "POST", "/v1/factor/disable", off, "Authorization", ada)
	s.enrol(t, ada, adasPassword)
	s.want(403, "POST", "/v1/factor/disable", off, "Authorization", ada, "Idempotency-Key", "off") // that was another factor
}

func TestWhoHasToHaveASecondFactorMayOnlyTurnItOn(t *testing.T) {
	t.Parallel()
	for name, demand := range map[string]func(s *server){
		"user": func(s *server) { s.change("ada", func(u *api.User) { u.FactorRequired = true }) },
		"cluster": func(s *server) {
			s.want(200, "PUT", "/v1/config/cluster", `{"factor_roles":["viewer"]}`, "If-Match", s.tag("/v1/config/cluster"))
		},
		"role": func(s *server) {
			s.want(201, "PUT", "/v1/roles/base", `{"rules":[{"verbs":["list"],"kinds":["vm"]}],"factor_required":true}`)
			s.want(201, "PUT", "/v1/roles/heir", `{"inherits":["base","viewer"]}`)
			s.change("ada", func(u *api.User) { u.Roles = []string{"heir"} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := withUsers(t, `"roles":["viewer"]`)
			before := s.signIn(t, adasPassword)
			s.want(200, "GET", "/v1/vms", "", "Authorization", before)
			demand(s)
			s.want(403, "GET", "/v1/vms", "", "Authorization", before)
			ada := s.signIn(t, adasPassword)
			for _, path := range []string{"/v1/vms", "/v1/can-i?verb=read&kind=vm", "/v1/version", "/v1/events"} {
				s.want(403, "GET", path, "", "Authorization", ada)
			}
			s.want(403, "POST", "/v1/factor/disable", text("password", adasPassword, "code", "000000"), "Authorization", ada)
			var id api.Identity
			if s.want(200, "GET", "/v1/session", "", "Authorization", ada).into(t, &id); !id.Enrol {
				t.Errorf("got %+v", id)
			}
			d := s.enrol(t, ada, adasPassword)
			s.want(200, "GET", "/v1/vms", "", "Authorization", ada)
			s.want(204, "POST", "/v1/factor/disable", text("password", adasPassword, "code", d.next()), "Authorization", ada)
			s.want(403, "GET", "/v1/vms", "", "Authorization", ada)
		})
	}
}

// tag is the ETag of an object.
func (s *server) tag(path string) string {
	s.tb.Helper()
	return s.want(200, "GET", path, "").header.Get("ETag")
}

func TestARuleAsksForASecondFactor(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	s.want(201, "PUT", "/v1/roles/careful", `{"inherits":["viewer"],"rules":[{"verbs":["create"],"kinds":["network"],"second_factor":"present"}]}`)
	s.change("ada", func(u *api.User) { u.Roles = []string{"careful"} })
	ada := s.signIn(t, adasPassword)
	s.want(403, "POST", "/v1/networks", `{"name":"lan"}`, "Authorization", ada)
	s.enrol(t, ada, adasPassword)
	if a := s.call("POST", "/v1/networks?plan=true", `{"name":"lan"}`, "Authorization", ada); a.status == 201 {
		t.Errorf("a plan changed something: %s", a.body)
	}
	if a := s.call("POST", "/v1/networks", `{"name":"lan"}`, "Authorization", ada); a.status == 403 {
		t.Errorf("got %d %s", a.status, a.body)
	}
}

func TestWhoGuessesCodesSoonHasToWait(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	ada := s.signIn(t, adasPassword)
	d := s.enrol(t, ada, adasPassword)
	s.wait(0) // from now on the time stands still, however long a check takes
	heard := 0
	for range authn.FreeTries + 20 {
		if a := s.call("POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", "000000"), "Authorization", ""); a.status == 401 {
			heard++
		}
	}
	if heard > authn.FreeTries+1 {
		t.Errorf("%d guesses were heard", heard)
	}
	s.want(429, "POST", "/v1/sessions", text("user", "ada", "password", adasPassword, "code", d.code()), "Authorization", "")
	s.want(429, "POST", "/v1/factor/codes", text("code", d.code()), "Authorization", ada)
}

// Neither the journal nor anything that is shown has the secret, a code or what
// opens them.
func TestNoSecretOfASecondFactorIsKeptOrShown(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	ada := s.signIn(t, adasPassword)
	d := s.enrol(t, ada, adasPassword)
	code := d.next()
	s.signInWith(t, code)
	s.signInWith(t, d.codes[0])
	kept, err := json.Marshal(s.log)
	if err != nil {
		t.Fatal(err)
	}
	secrets := append([]string{d.secret, strings.ToLower(d.secret)}, d.codes...)
	for _, c := range d.codes {
		secrets = append(secrets, strings.ReplaceAll(c, "-", ""))
	}
	for _, secret := range secrets {
		if strings.Contains(string(kept), secret) {
			t.Errorf("the journal holds a secret")
		}
	}
	for _, path := range []string{"/v1/factors", "/v1/factors/ada", "/v1/history/factor/ada", "/v1/users/ada", "/v1/sessions", "/v1/audit"} {
		body := string(s.call("GET", path, "").body)
		for _, word := range append(secrets, `"secret"`, `"codes"`, `"key_id"`, `"step"`) {
			if strings.Contains(body, word) {
				t.Errorf("%s shows %s: %s", path, word, body)
			}
		}
	}
	for path, body := range map[string]string{"/v1/factor": text("password", "x"), "/v1/factor/confirm": text("code", "x"), "/v1/factor/codes": text("code", "x"),
		"/v1/factor/disable": text("password", "x", "code", "y")} {
		a := s.call("POST", path+"?plan=true", body, "Authorization", ada)
		if strings.Contains(string(a.body), `"codes"`) || strings.Contains(string(a.body), `"secret"`) {
			t.Errorf("the plan of %s shows %s", path, a.body)
		}
	}
	s.want(403, "GET", "/v1/factors", "", "Authorization", ada)
}

func TestBadBodiesOfSecondFactorsAreRefused(t *testing.T) {
	t.Parallel()
	s := withUsers(t, `"roles":["viewer"]`)
	ada := s.signIn(t, adasPassword)
	long := strings.Repeat("1", api.CodeLengthMax+1)
	for _, bad := range [][2]string{
		{"/v1/factor", `{}`}, {"/v1/factor", `{"password":""}`}, {"/v1/factor", `{"password":"x","secret":"mine"}`}, {"/v1/factor", text("password", strings.Repeat("x", api.PasswordLengthMax+1))},
		{"/v1/factor/confirm", `{}`}, {"/v1/factor/confirm", `{"code":123456}`}, {"/v1/factor/confirm", text("code", long)},
		{"/v1/factor/codes", `{}`}, {"/v1/factor/disable", text("code", "123456")}, {"/v1/factor/disable", text("password", "x")},
		{"/v1/sessions", text("user", "ada", "password", "x", "code", long)},
	} {
		s.want(400, "POST", bad[0], bad[1], "Authorization", ada)
	}
	s.want(409, "POST", "/v1/factor/codes", text("code", "123456"), "Authorization", ada)
	s.want(409, "POST", "/v1/factor/confirm", text("code", "123456"), "Authorization", ada)
	s.want(400, "PUT", "/v1/config/cluster", `{"factor_roles":["boss"]}`, "If-Match", s.tag("/v1/config/cluster"))
	s.want(405, "PUT", "/v1/factors/ada", `{"confirmed":true}`)
}
