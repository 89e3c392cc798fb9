package plugins

import (
	"context"
	"fmt"

	"github.com/debvisor/debvisor/api"
)

// OIDC asks providers of OpenID Connect who somebody is. It blocks for their
// answers, ten seconds at most. A provider that cannot be reached, answers
// nonsense or is configured wrongly is CodeUnavailable; proof that does not hold
// is CodeUnauthenticated. Errors hold neither codes nor tokens.
type OIDC interface {
	// Begin is where a browser has to go, with what must be kept until it is back.
	Begin(ctx context.Context, p *api.OIDCProvider) (*OIDCBegun, error)
	// Finish trades the code that the browser brought for a person.
	Finish(ctx context.Context, p *api.OIDCProvider, code string, begun OIDCBegun) (*OIDCPerson, error)
	// BeginDevice begins signing in with a browser elsewhere (RFC 8628).
	BeginDevice(ctx context.Context, p *api.OIDCProvider) (*api.DeviceSignIn, error)
	// FinishDevice asks once whether that is done; ErrOIDCPending: not yet.
	FinishDevice(ctx context.Context, p *api.OIDCProvider, deviceCode string) (*OIDCPerson, error)
}

// OIDCBegun is what proves, when a browser comes back, that it was sent by us.
type OIDCBegun struct {
	URL      string // for the browser
	State    string
	Nonce    string
	Verifier string // of PKCE (RFC 7636)
}

// OIDCPerson is somebody whom a provider vouches for.
type OIDCPerson struct {
	Subject  string // for ever the same at the provider
	Username string // as the provider has it: anything
	FullName string
	Groups   []string

	SecondFactor bool // the provider says that there was one (RFC 8176)
}

// ErrOIDCPending says that the person has not signed in yet.
var ErrOIDCPending error = api.Errorf(api.CodeUnavailable, "the sign-in is not finished yet")

// ErrOIDCSlowDown is an ErrOIDCPending for which the provider also asks the client to poll less often (RFC 8628, section 3.5).
var ErrOIDCSlowDown = fmt.Errorf("poll less often: %w", ErrOIDCPending)
