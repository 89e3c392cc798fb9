package oidc_test

import (
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"testing"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/oauth2"

	"github.com/debvisor/debvisor/plugins"
)

const providerDeviceCode = "device.code.1"

func writeJSON(t *testing.T, w http.ResponseWriter, status int, body map[string]any) {
	t.Helper()
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	if err := json.NewEncoder(w).Encode(body); err != nil {
		t.Error(err)
	}
}

// startDeviceProvider checks PKCE as Keycloak does: the verifier must match the challenge, and must be absent without one.
func startDeviceProvider(t *testing.T, requirePKCE bool, interval any) *liar {
	t.Helper()
	l := startLiar(t)
	var begun url.Values
	l.device = func(w http.ResponseWriter, r *http.Request) {
		if method := r.PostFormValue("code_challenge_method"); requirePKCE && method != "S256" {
			writeJSON(t, w, http.StatusBadRequest, map[string]any{"error": "invalid_request"})
			return
		}
		begun = r.PostForm
		writeJSON(t, w, http.StatusOK, map[string]any{"device_code": providerDeviceCode, "user_code": "ABCD",
			"verification_uri": l.issuer + "/verify", "expires_in": 600, "interval": interval})
	}
	l.answer = func(w http.ResponseWriter, r *http.Request) {
		challenge := ""
		if verifier := r.PostFormValue("code_verifier"); r.PostForm.Has("code_verifier") {
			challenge = oauth2.S256ChallengeFromVerifier(verifier)
		}
		if r.PostFormValue("device_code") != providerDeviceCode || challenge != begun.Get("code_challenge") {
			writeJSON(t, w, http.StatusBadRequest, map[string]any{"error": "invalid_grant"})
			return
		}
		claims := l.claims()
		delete(claims, "nonce")
		writeJSON(t, w, http.StatusOK, map[string]any{"access_token": "a", "id_token": sign(t, jose.RS256, l.key, "k", claims)})
	}
	return l
}

func TestDeviceFlowUsesPKCEWhereItIsRequired(t *testing.T) {
	t.Parallel()
	for _, required := range []bool{true, false} {
		l := startDeviceProvider(t, required, 5)
		device, err := l.relying.BeginDevice(t.Context(), &l.row)
		if err != nil {
			t.Fatalf("required %v: %v", required, err)
		}
		if !required && device.DeviceCode != providerDeviceCode {
			t.Error("a leader that passes the device code on unchanged cannot finish this sign-in")
		}
		if who, err := l.relying.FinishDevice(t.Context(), &l.row, device.DeviceCode); err != nil || who.Username != "ada" {
			t.Errorf("required %v: got %+v, %v", required, who, err)
		}
	}
}

func TestDeviceFlowIntervalDefaultsToFiveSeconds(t *testing.T) {
	t.Parallel()
	for given, want := range map[any]int{nil: 5, 0: 5, -1: 5, 1: 1, 30: 30} {
		l := startDeviceProvider(t, false, given)
		if device, err := l.relying.BeginDevice(t.Context(), &l.row); err != nil || device.IntervalSeconds != want {
			t.Errorf("interval %v: got %+v, %v; want %d seconds", given, device, err, want)
		}
	}
}

func TestDeviceFlowReportsSlowDown(t *testing.T) {
	t.Parallel()
	l := startLiar(t)
	for code, slow := range map[string]bool{"authorization_pending": false, "slow_down": true} {
		l.answer = func(w http.ResponseWriter, _ *http.Request) {
			writeJSON(t, w, http.StatusBadRequest, map[string]any{"error": code})
		}
		_, err := l.relying.FinishDevice(t.Context(), &l.row, providerDeviceCode)
		if !errors.Is(err, plugins.ErrOIDCPending) || errors.Is(err, plugins.ErrOIDCSlowDown) != slow {
			t.Errorf("%s: %v", code, err)
		}
	}
}
