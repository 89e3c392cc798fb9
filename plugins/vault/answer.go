package vault

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"

	vaultapi "github.com/hashicorp/vault/api"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/certtime"
)

// statusError is a problem with the HTTP status that caused it.
type statusError struct {
	error
	status int
}

// Unwrap returns the problem that users see.
func (e statusError) Unwrap() error { return e.error }

// hasStatus reports whether the store answered with one of the statuses.
func hasStatus(err error, statuses ...int) bool {
	e, ok := errors.AsType[statusError](err)
	return ok && slices.Contains(statuses, e.status)
}

// deniedByPolicy reports whether the store refused a request of a node that is signed in.
func deniedByPolicy(err error) bool {
	return hasStatus(err, http.StatusForbidden, http.StatusUnauthorized)
}

// errRedirect says that a store sends us elsewhere. A token goes where it was
// meant to go.
var errRedirect = errors.New("redirects")

// bounded cuts answers off that are too long, and follows none elsewhere.
type bounded struct{ next http.RoundTripper }

// RoundTrip implements http.RoundTripper.
func (b bounded) RoundTrip(r *http.Request) (*http.Response, error) {
	next := b.next
	if next == nil {
		next = http.DefaultTransport
	}
	resp, err := next.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= 300 && resp.StatusCode < 400 {
		return nil, errors.Join(errRedirect, resp.Body.Close())
	}
	resp.Body = &cut{r.Context(), http.MaxBytesReader(nil, resp.Body, AnswerBytesMax), resp.Body}
	return resp, nil
}

// cut is a body that has an end, and that says so when it ended because the time
// of its call was over: what it says else depends on who hung up first.
type cut struct {
	ctx context.Context //nolint:containedctx // that of the request
	io.Reader
	io.Closer
}

// Read implements io.Reader.
func (c *cut) Read(p []byte) (int, error) {
	n, err := c.Reader.Read(p)
	if over := c.ctx.Err(); err != nil && over != nil {
		err = over
	}
	return n, err
}

// fail is a problem with this store.
func (s *Store) fail(code api.Code, format string, args ...any) *api.Error {
	return api.Errorf(code, "%s", fmt.Sprintf(format, args...)).On(api.KindSecretStore, s.row.Name)
}

func (s *Store) nonsense(what string) *api.Error {
	return s.fail(api.CodeUnavailable, "returned %s", what)
}

// problem puts into our words what went wrong. Those of the other end may be
// anything, a value too.
func (s *Store) problem(err error) error {
	var status *vaultapi.ResponseError
	var ours *api.Error
	var certificate *tls.CertificateVerificationError
	var unknown x509.UnknownAuthorityError
	var long *http.MaxBytesError
	var network net.Error
	var dial *net.OpError
	clock := certtime.Explain(err, "the server")
	switch {
	case errors.As(err, &status):
		return statusError{s.statusProblem(status.StatusCode), status.StatusCode}
	case errors.Is(err, errRedirect):
		return s.fail(api.CodeUnavailable, "redirected the request").Do("use the address of the active Vault node, or enable request forwarding")
	case errors.As(err, &ours): // of the guarded client
		out := s.fail(api.CodeUnavailable, "is not accessible: the address %s", ours.Message)
		if ours.Next != "" {
			out = out.Do("%s", ours.Next)
		}
		return out
	case clock != nil:
		return s.fail(api.CodeUnavailable, "is not accessible: %s", clock.Message).Do("%s", clock.Next)
	case errors.As(err, &certificate), errors.As(err, &unknown):
		return s.fail(api.CodeUnavailable, "presented an untrusted certificate").
			Do("check its address, and add its CA to ca, to its destination or to outbound_ca")
	case errors.As(err, &long):
		return s.nonsense(fmt.Sprintf("more than %d bytes", AnswerBytesMax))
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, context.Canceled), errors.As(err, &network) && network.Timeout():
		return s.fail(api.CodeUnavailable, "timed out").Do("check that it is running and reachable from this node")
	case errors.As(err, &dial):
		return s.fail(api.CodeUnavailable, "is unreachable").Do("check that it is running at %s, and that outbound_allow permits that address",
			s.row.Address)
	case isSyntax(err):
		return s.nonsense("an invalid response").Do("check that the address points to Vault or OpenBao")
	}
	return s.fail(api.CodeUnavailable, "the request failed or was interrupted").Do("check that it is running at %s", s.row.Address)
}

func isSyntax(err error) bool {
	var syntax *json.SyntaxError
	var shape *json.UnmarshalTypeError
	return errors.As(err, &syntax) || errors.As(err, &shape) || errors.Is(err, io.ErrUnexpectedEOF)
}

func (s *Store) statusProblem(status int) *api.Error {
	switch {
	case status == http.StatusForbidden || status == http.StatusUnauthorized:
		return s.fail(api.CodeForbidden, "denied this node read access").
			Do("check its role's policy: it needs read on %s/data/… and %s/metadata/… under %s",
				s.row.MountPath(), s.row.MountPath(), s.row.PathOf("TENANT", ""))
	case status == http.StatusNotFound:
		return s.fail(api.CodeNotFound, "has no secret at that path")
	case status == http.StatusTooManyRequests:
		return s.fail(api.CodeUnavailable, "is rate limiting requests")
	case status == http.StatusServiceUnavailable:
		return s.fail(api.CodeUnavailable, "is sealed or under maintenance").Do("unseal it")
	case status == http.StatusNotImplemented:
		return s.fail(api.CodeUnavailable, "is not initialized")
	}
	return s.fail(api.CodeUnavailable, "returned HTTP %d", status)
}
