// Package directory reads users and groups from an LDAP directory or Active Directory, and checks passwords there. It uses
// only verified TLS, and follows neither referrals nor aliases.
package directory

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	ber "github.com/go-asn1-ber/asn1-ber"
	"github.com/go-ldap/ldap/v3"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	// SignInTimeout bounds all directory requests of one sign-in. It leaves time to try api.LDAPURLsMax servers.
	SignInTimeout = 16 * time.Second

	connectTimeout    = 4 * time.Second // for one server: TCP, TLS and the bind of the service account
	requestTimeout    = 10 * time.Second
	handshakeBytesMax = 256 << 10
	answerBytesMax    = 4 << 20
	pageSize          = 500
)

// Config is how a node reaches directories.
type Config struct {
	Dial     func(ctx context.Context, network, address string) (net.Conn, error)
	Roots    func(address string) *x509.CertPool // for a provider without a CA; nil: the system's
	Password string                              // of the service account
	Trace    Trace
}

// Trace receives the steps of a sign-in. It may be nil.
type Trace func(api.LDAPStep)

// Add reports a step.
func (t Trace) Add(name, result, format string, args ...any) {
	if t != nil {
		t(api.LDAPStep{Name: name, Result: result, Detail: api.CleanText(fmt.Sprintf(format, args...), api.TextLengthMax)})
	}
}

// Fail reports a failed step, and how to fix it.
func (t Trace) Fail(name string, err error, next string) {
	if t != nil {
		step := cmdline.Stored(next)
		t(api.LDAPStep{Name: name, Result: api.LDAPStepFailed, Detail: api.CleanText(err.Error(), api.TextLengthMax), Next: next,
			Hint: step.Hint, Command: step.Command})
	}
}

// Servers remembers which server of each provider to try first, so that a dead one delays only one sign-in. The zero value is
// ready for concurrent use.
type Servers struct{ first sync.Map }

// Forget drops the memory of a provider.
func (s *Servers) Forget(provider string) { s.first.Delete(provider) }

// Conn is a connection that is bound as the service account. It is not safe for concurrent use.
type Conn struct {
	provider *api.LDAPProvider
	config   Config
	socket   *limitedConn
	ldap     *ldap.Conn
	release  func() bool
	demote   func() // makes the next server the first
}

// Open connects to the first server that works. The connection ends with ctx or with Close.
func (s *Servers) Open(ctx context.Context, p *api.LDAPProvider, config Config) (*Conn, error) {
	stored, _ := s.first.Load(p.Name)
	preferred, _ := stored.(string)
	first := max(0, slices.Index(p.URLs, preferred))
	var failures []string
	next := ""
	for i := range p.URLs {
		server := p.URLs[(first+i)%len(p.URLs)]
		c := &Conn{provider: p, config: config, demote: func() { s.first.Store(p.Name, p.URLs[(first+i+1)%len(p.URLs)]) }}
		err := c.open(ctx, server)
		if err == nil {
			s.first.Store(p.Name, server)
			return c, nil
		}
		c.Close()
		failures = append(failures, err.Error())
		next = cmp.Or(next, api.NextStepOf(err))
		// A wrong password is wrong everywhere, and each attempt counts toward the directory's lockout.
		if ctx.Err() != nil || ldap.IsErrorWithCode(err, ldap.LDAPResultInvalidCredentials) {
			break
		}
	}
	return nil, outage{errors.New(strings.Join(failures, "; ")), next}
}

// outage is a failure with its next step. It is no *api.Error, because a user who signs in must not see it.
type outage struct {
	error
	next string
}

func (o outage) Unwrap() error { return o.error }

// NextStep is for api.NextStepOf.
func (o outage) NextStep() string { return o.next }

func (c *Conn) open(ctx context.Context, server string) error {
	if err := c.connect(ctx, server); err != nil {
		next := "check urls and ca, and that the server is reachable from every voter"
		if refusal, ok := errors.AsType[*api.Error](err); ok {
			next = cmp.Or(refusal.Next, next)
			err = errors.New(refusal.Message)
		}
		err = fmt.Errorf("%s: %w", server, err)
		c.config.Trace.Fail("connect", err, next)
		return outage{err, next}
	}
	c.config.Trace.Add("connect", api.LDAPStepOK, "%s has a valid certificate", server)
	if err := c.ldap.Bind(c.provider.BindDN, c.config.Password); err != nil {
		err = fmt.Errorf("%s: bind as %s: %w", server, c.provider.BindDN, readable(err))
		const next = "check bind_dn, and the password in bind_secret"
		c.config.Trace.Fail("bind", err, next)
		return outage{err, next}
	}
	c.config.Trace.Add("bind", api.LDAPStepOK, "signed in as %s", c.provider.BindDN)
	c.socket.allow(handshakeBytesMax, time.Time{})
	return nil
}

func (c *Conn) connect(ctx context.Context, server string) error {
	u, err := url.Parse(server)
	if err != nil {
		return err
	}
	startTLS := u.Scheme == "ldap"
	port := "636"
	if startTLS {
		port = "389"
	}
	deadline := time.Now().Add(connectTimeout)
	dialing, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	address := net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port))
	socket, err := c.config.Dial(dialing, "tcp", address)
	if err != nil {
		return err
	}
	c.socket = &limitedConn{Conn: socket}
	c.socket.allow(handshakeBytesMax, deadline)
	c.release = context.AfterFunc(ctx, func() { _ = socket.Close() })
	verified := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: u.Hostname()}
	if c.config.Roots != nil {
		verified.RootCAs = c.config.Roots(address)
	}
	if c.provider.CA != "" {
		verified.RootCAs = x509.NewCertPool()
		verified.RootCAs.AppendCertsFromPEM([]byte(strings.TrimSpace(c.provider.CA)))
	}
	if startTLS {
		if err := requestTLS(c.socket); err != nil {
			return fmt.Errorf("request StartTLS: %w", readable(err))
		}
	}
	secure := tls.Client(c.socket, verified)
	if err := secure.HandshakeContext(ctx); err != nil {
		return fmt.Errorf("TLS handshake: %w", err)
	}
	c.ldap = ldap.NewConn(secure, true)
	c.ldap.Start()
	return nil
}

// startTLSRequest is message 1 with the extended request of RFC 4511, section 4.14.1.
const startTLSRequest = "\x30\x1d\x02\x01\x01\x77\x18\x80\x16" + "1.3.6.1.4.1.1466.20037"

// requestTLS replaces ldap.Conn.StartTLS, which stops reading after the first message. If that is not its answer, it ignores
// the deadline and the closing of the socket.
func requestTLS(socket net.Conn) error {
	if _, err := socket.Write([]byte(startTLSRequest)); err != nil {
		return err
	}
	answer, err := ber.ReadPacket(socket)
	if err != nil {
		return err
	}
	return ldap.GetLDAPError(answer)
}

// Close ends the connection.
func (c *Conn) Close() {
	if c.socket != nil {
		c.release()
		_ = c.socket.Close()
	}
	if c.ldap != nil {
		_ = c.ldap.Close() // it ends the library's goroutines
	}
}

// Lost reports whether the connection has ended.
func (c *Conn) Lost() bool { return c.ldap.IsClosing() }

// request runs one operation within the limits of time and size.
func (c *Conn) request(do func() error) error {
	c.socket.allow(answerBytesMax, time.Now().Add(requestTimeout))
	err := do()
	c.socket.allow(handshakeBytesMax, time.Time{})
	if c.Lost() || ldap.IsErrorAnyOf(err, ldap.LDAPResultBusy, ldap.LDAPResultUnavailable) {
		c.demote()
	}
	return readable(err)
}

// search returns all matches below base. An answer that the server has cut short is an error.
func (c *Conn) search(base, filter string, attributes ...string) (entries []*ldap.Entry, err error) {
	err = c.request(func() error {
		result, err := c.ldap.SearchWithPaging(&ldap.SearchRequest{BaseDN: base, Scope: ldap.ScopeWholeSubtree, Filter: filter,
			Attributes: attributes}, pageSize)
		if err == nil {
			entries = result.Entries
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("search below %s: %w", base, err)
	}
	return entries, nil
}

// sample returns up to two matches. A base that is missing or hidden has none.
func (c *Conn) sample(base string, scope int, filter string, attributes ...string) (entries []*ldap.Entry, err error) {
	err = c.request(func() error {
		result, err := c.ldap.Search(&ldap.SearchRequest{BaseDN: base, Scope: scope, Filter: filter, Attributes: attributes, SizeLimit: 2})
		if result != nil {
			entries = result.Entries
		}
		return err
	})
	hasMore := len(entries) > 0 && ldap.IsErrorWithCode(err, ldap.LDAPResultSizeLimitExceeded)
	if err == nil || hasMore || ldap.IsErrorAnyOf(err, ldap.LDAPResultNoSuchObject, ldap.LDAPResultReferral) {
		return entries, nil
	}
	return nil, fmt.Errorf("read %s: %w", base, err)
}

// noAttributes asks for DNs only (RFC 4511, section 4.5.1.8).
const noAttributes = "1.1"

// matches reports whether an entry is visible and matches a filter.
func (c *Conn) matches(dn, filter string) (bool, error) {
	entries, err := c.sample(dn, ldap.ScopeBaseObject, filter, noAttributes)
	return len(entries) > 0, err
}

// resultError words an LDAP result for an administrator.
type resultError struct{ result *ldap.Error }

func readable(err error) error {
	if result, ok := errors.AsType[*ldap.Error](err); ok {
		return resultError{result}
	}
	return err
}

func (e resultError) Unwrap() error { return e.result }

func (e resultError) Error() string {
	text := fmt.Sprintf("%s (LDAP result %d)", strings.ToLower(ldap.LDAPResultCodeMap[e.result.ResultCode]), e.result.ResultCode)
	if detail := strings.TrimSpace(api.CleanText(fmt.Sprint(e.result.Err), api.LabelValueLengthMax)); detail != "" {
		text += ": " + detail
	}
	return text
}

// limitedConn bounds the memory that a server can make a node use.
type limitedConn struct {
	net.Conn
	bytesLeft atomic.Int64
}

func (l *limitedConn) allow(bytes int64, deadline time.Time) {
	l.bytesLeft.Store(bytes)
	_ = l.SetDeadline(deadline) // it fails only on a closed socket, which the next request notices
}

func (l *limitedConn) Read(p []byte) (int, error) {
	n, err := l.Conn.Read(p)
	if l.bytesLeft.Add(-int64(n)) < 0 {
		return 0, errors.New("the server's answer is too large")
	}
	return n, err
}
