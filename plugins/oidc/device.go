package oidc

import (
	"context"
	"errors"
	"strings"

	"golang.org/x/oauth2"
)

const (
	defaultIntervalSeconds = 5 // between polls, if the provider names no interval (RFC 8628, section 3.2)

	// pkcePrefix marks a device code of the form PREFIX VERIFIER "." CODE. Clients return the code unchanged, so the
	// verifier reaches the leader without any state in the cluster and without a new field.
	pkcePrefix = "debvisor-pkce."
)

// authorizeDevice starts a device flow, and repeats the request with a PKCE challenge (RFC 7636) if the provider rejects it.
// RFC 8628 does not use PKCE, but Keycloak can require it. The challenge is not sent unasked, because during a rolling
// upgrade the sign-in may end at a leader that cannot send the verifier.
func authorizeDevice(ctx context.Context, c *oauth2.Config, options []oauth2.AuthCodeOption) (*oauth2.DeviceAuthResponse, error) {
	device, err := c.DeviceAuth(ctx, options...)
	if e, ok := errors.AsType[*oauth2.RetrieveError](err); !ok || e.ErrorCode != "invalid_request" {
		return device, err
	}
	verifier := oauth2.GenerateVerifier()
	device, err = c.DeviceAuth(ctx, append(options, oauth2.S256ChallengeOption(verifier))...)
	if err == nil && device.DeviceCode != "" {
		device.DeviceCode = pkcePrefix + verifier + "." + device.DeviceCode
	}
	return device, err
}

// deviceCodeParams returns the token request parameters for a device code from authorizeDevice.
func deviceCodeParams(deviceCode string) []oauth2.AuthCodeOption {
	packed, pkce := strings.CutPrefix(deviceCode, pkcePrefix)
	if !pkce {
		return []oauth2.AuthCodeOption{oauth2.SetAuthURLParam("device_code", deviceCode)}
	}
	verifier, code, _ := strings.Cut(packed, ".") // a generated verifier contains no dot
	return []oauth2.AuthCodeOption{oauth2.SetAuthURLParam("device_code", code), oauth2.VerifierOption(verifier)}
}
