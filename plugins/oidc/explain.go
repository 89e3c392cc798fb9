package oidc

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"

	gooidc "github.com/coreos/go-oidc/v3/oidc"
	"golang.org/x/oauth2"

	"github.com/debvisor/debvisor/api"
)

// Explain tests the steps of a sign-in that need no user, and stops at a failure.
func (r *Relying) Explain(ctx context.Context, p *api.OIDCProvider) (steps []api.TestStep, ok bool) {
	r.mu.Lock()
	delete(r.known, p.Issuer)
	r.mu.Unlock()
	ctx, cancel := r.within(ctx)
	defer cancel()
	for _, test := range []struct {
		name string
		run  func(context.Context, *api.OIDCProvider) api.TestStep
	}{
		{"discovery", r.testDiscovery}, {"keys", r.testKeys}, {"client", r.testClient},
		{"redirect", r.testRedirect}, {"device", r.testDevice},
	} {
		step := test.run(ctx, p)
		step.Name = test.name
		steps = append(steps, step)
		if step.Result == api.LDAPStepFailed {
			return steps, false
		}
	}
	return steps, true
}

func stepOf(result, format string, args ...any) api.TestStep {
	return api.TestStep{Result: result, Detail: api.CleanText(fmt.Sprintf(format, args...), api.TextLengthMax)}
}

func failedStep(err error) api.TestStep {
	problem := api.AsError(err)
	return api.TestStep{Result: api.LDAPStepFailed, Detail: problem.Message, Next: problem.Next, Hint: problem.Hint,
		Command: problem.Command}
}

func (r *Relying) testDiscovery(ctx context.Context, p *api.OIDCProvider) api.TestStep {
	if _, err := r.discover(ctx, p); err != nil {
		return failedStep(err)
	}
	return stepOf(api.LDAPStepOK, "the provider calls itself %s", p.Issuer)
}

func (r *Relying) testKeys(ctx context.Context, p *api.OIDCProvider) api.TestStep {
	provider, err := r.discover(ctx, p)
	if err != nil {
		return failedStep(err)
	}
	count, err := r.countKeys(ctx, p, provider)
	if err != nil {
		return failedStep(err)
	}
	return stepOf(api.LDAPStepOK, "public keys: %d", count)
}

// countKeys fails unless the provider publishes a key.
func (r *Relying) countKeys(ctx context.Context, p *api.OIDCProvider, provider *gooidc.Provider) (int, error) {
	var document struct {
		URL string `json:"jwks_uri"`
	}
	if err := provider.Claims(&document); err != nil {
		return 0, unavailable(p, "has no jwks_uri", err)
	}
	response, err := r.get(ctx, document.URL)
	if err != nil {
		return 0, unavailable(p, "did not send its keys", err)
	}
	defer func() { _ = response.Body.Close() }()
	var set struct{ Keys []json.RawMessage }
	err = json.NewDecoder(response.Body).Decode(&set)
	if err != nil || len(set.Keys) == 0 {
		return 0, api.Errorf(api.CodeUnavailable, "its provider publishes no keys (HTTP %d)", response.StatusCode).
			On(api.KindOIDC, p.Name).Do("give the provider an RSA, ECDSA or Ed25519 signing key")
	}
	return len(set.Keys), nil
}

func (r *Relying) get(ctx context.Context, address string) (*http.Response, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, err
	}
	return r.client.Do(request)
}

// testClient redeems an invented code. The error code says whether the provider objects to the client or to the code
// (RFC 6749, section 5.2). A provider may check the code first, so a second request tries an unknown client.
func (r *Relying) testClient(ctx context.Context, p *api.OIDCProvider) api.TestStep {
	_, settings, err := r.settle(ctx, p)
	if err != nil {
		return failedStep(err)
	}
	answer, err := redeemNothing(ctx, settings)
	if err != nil {
		return failedStep(refusal(p, err))
	}
	if rejectsClient(answer) {
		step := stepOf(api.LDAPStepFailed, "the provider rejects the client %s or its secret", p.ClientID)
		step.Next = "check client_id and client_secret"
		return step
	}
	settings.ClientID = "debvisor-test-unknown-client"
	control, err := redeemNothing(ctx, settings)
	if err != nil || !rejectsClient(control) || answer.ErrorCode != "invalid_grant" {
		return stepOf(api.LDAPStepSkipped, "this provider checks the client and its secret only in a real sign-in")
	}
	return stepOf(api.LDAPStepOK, "the provider accepts the client %s", p.ClientID)
}

func redeemNothing(ctx context.Context, settings *oauth2.Config) (*oauth2.RetrieveError, error) {
	_, err := settings.Exchange(ctx, "debvisor-test", oauth2.VerifierOption(oauth2.GenerateVerifier()))
	if err == nil {
		return nil, errors.New("it accepts an invented code")
	}
	answer, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok || answer.ErrorCode == "" && !rejectsClient(answer) {
		return nil, err
	}
	return answer, nil
}

func rejectsClient(answer *oauth2.RetrieveError) bool {
	return answer.ErrorCode == "invalid_client" || answer.Response.StatusCode == http.StatusUnauthorized
}

func (r *Relying) testRedirect(ctx context.Context, p *api.OIDCProvider) api.TestStep {
	if p.RedirectURL == "" {
		return stepOf(api.LDAPStepSkipped, "without redirect_url, only terminals can sign in")
	}
	begun, err := r.Begin(ctx, p)
	if err != nil {
		return failedStep(err)
	}
	response, err := r.get(ctx, begun.URL)
	if err != nil { // only browsers need to reach this page
		step := failedStep(unavailable(p, "did not show this node its sign-in page", err))
		step.Result = api.LDAPStepWarning
		return step
	}
	_ = response.Body.Close() // the status is enough
	reason := ""
	if to, err := response.Location(); err == nil {
		reason = to.Query().Get("error")
	}
	switch {
	case reason != "" || response.StatusCode == http.StatusBadRequest:
		step := stepOf(api.LDAPStepFailed, "the provider refuses to start a sign-in: %s", cmp.Or(reason, response.Status))
		step.Next = "register " + p.RedirectURL + " at the provider, and check client_id and scopes"
		return step
	case response.StatusCode > http.StatusBadRequest:
		return stepOf(api.LDAPStepWarning, "the sign-in page answers this node with HTTP %d", response.StatusCode)
	}
	return stepOf(api.LDAPStepOK, "the provider starts a sign-in for %s", p.RedirectURL)
}

func (r *Relying) testDevice(ctx context.Context, p *api.OIDCProvider) api.TestStep {
	_, err := r.BeginDevice(ctx, p)
	if err == nil {
		return stepOf(api.LDAPStepOK, "terminals can start a sign-in")
	}
	step := failedStep(err)
	step.Detail = "terminals cannot sign in: " + step.Detail
	step.Next = "check client_id, and enable the device flow for that client"
	if p.RedirectURL != "" {
		step.Result = api.LDAPStepWarning
	}
	return step
}
