package oidc_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/issuer"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/oidc"
)

// provider is a real provider, and a relying party that asks it through the
// guard for outbound calls.
type provider struct {
	*issuer.Issuer
	relying *oidc.Relying
	row     api.OIDCProvider
}

func startProvider(t *testing.T) *provider {
	t.Helper()
	p := &provider{Issuer: issuer.Start(t)}
	p.row = api.OIDCProvider{Meta: api.Meta{Name: "corp"}, Issuer: p.URL, ClientID: issuer.WebClient, RedirectURL: issuer.Callback,
		Grants: []api.OIDCGrant{{Group: "ops", Roles: []string{api.RoleOperator}}}}
	p.relying = oidc.New(oidc.Config{Client: p.Client(), Secret: func(context.Context, *api.OIDCProvider) (string, error) { return issuer.Secret, nil }})
	return p
}

func TestABrowserSignsInAtARealProvider(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	begun, err := p.relying.Begin(t.Context(), &p.row)
	if err != nil {
		t.Fatal(err)
	}
	asked, _ := url.Parse(begun.URL)
	if q := asked.Query(); q.Get("code_challenge_method") != "S256" || q.Get("nonce") != begun.Nonce || q.Get("state") != begun.State || len(begun.State) < 40 {
		t.Fatalf("the browser is sent to %s", begun.URL)
	}
	back := p.SignIn(t, begun.URL)
	if back.Get("state") != begun.State {
		t.Fatalf("the state came back as %q", back.Get("state"))
	}
	who, err := p.relying.Finish(t.Context(), &p.row, back.Get("code"), *begun)
	if err != nil {
		t.Fatal(err)
	}
	if who.Subject != issuer.Subject || who.Username != issuer.Person || !slices.Equal(who.Groups, []string{"ops", "of-" + issuer.Subject}) || who.FullName != "Test User2" {
		t.Errorf("got %+v", who)
	}
	if _, err := p.relying.Finish(t.Context(), &p.row, back.Get("code"), *begun); api.CodeOf(err) != api.CodeUnauthenticated {
		t.Errorf("the same code again: %v", err)
	}
}

func TestWhatABrowserBringsMustBeWhatWasBegun(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	for what, spoil := range map[string]func(b *plugins.OIDCBegun, row *api.OIDCProvider){
		"another verifier": func(b *plugins.OIDCBegun, _ *api.OIDCProvider) { b.Verifier = strings.Repeat("v", 43) },
		"no verifier":      func(b *plugins.OIDCBegun, _ *api.OIDCProvider) { b.Verifier = "" },
		"another nonce":    func(b *plugins.OIDCBegun, _ *api.OIDCProvider) { b.Nonce = strings.Repeat("n", 43) },
		"no nonce":         func(b *plugins.OIDCBegun, _ *api.OIDCProvider) { b.Nonce = "" },
	} {
		begun, err := p.relying.Begin(t.Context(), &p.row)
		if err != nil {
			t.Fatal(err)
		}
		code, row := p.SignIn(t, begun.URL).Get("code"), p.row
		spoil(begun, &row)
		who, err := p.relying.Finish(t.Context(), &row, code, *begun)
		if api.CodeOf(err) != api.CodeUnauthenticated {
			t.Errorf("%s: got %+v, %v", what, who, err)
		}
		if err != nil && strings.Contains(err.Error(), code) {
			t.Errorf("%s: the error holds the code: %v", what, err)
		}
	}
	begun, err := p.relying.Begin(t.Context(), &p.row)
	if err != nil {
		t.Fatal(err)
	}
	if _, err := p.relying.Finish(t.Context(), &p.row, "forged", *begun); api.CodeOf(err) != api.CodeUnauthenticated {
		t.Errorf("a forged code: %v", err)
	}
}

func TestATerminalSignsInWithAnotherDevicesBrowser(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	p.row.ClientID, p.row.RedirectURL = issuer.DeviceClient, ""
	device, err := p.relying.BeginDevice(t.Context(), &p.row)
	if err != nil {
		t.Fatal(err)
	}
	if device.Code == "" || !strings.HasPrefix(device.URL, p.URL) || device.ExpiresSeconds < 30 {
		t.Fatalf("got %+v", device)
	}
	if _, err := p.relying.FinishDevice(t.Context(), &p.row, device.DeviceCode); !errors.Is(err, plugins.ErrOIDCPending) {
		t.Fatalf("before anybody signed in: %v", err)
	}
	p.EnterCode(t, device.Code)
	deadline := time.Now().Add(3 * time.Minute)
	for {
		who, err := p.relying.FinishDevice(t.Context(), &p.row, device.DeviceCode)
		if err == nil {
			if who.Subject == "" || !slices.Contains(who.Groups, "ops") {
				t.Errorf("got %+v", who)
			}
			break
		}
		if !errors.Is(err, plugins.ErrOIDCPending) || time.Now().After(deadline) {
			t.Fatal(err)
		}
		<-time.After(time.Second) // the provider wants it slow
	}
	if _, err := p.relying.FinishDevice(t.Context(), &p.row, "forged"); err == nil {
		t.Error("a forged device code is taken")
	}
}

func TestAProviderThatIsDownOrWrongIsNamed(t *testing.T) {
	t.Parallel()
	p := startProvider(t)
	for what, change := range map[string]func(row *api.OIDCProvider){
		"nobody listens": func(row *api.OIDCProvider) { row.Issuer = "https://127.0.0.1:1" },
		"another issuer": func(row *api.OIDCProvider) { row.Issuer = strings.Replace(p.URL, "127.0.0.1", "127.0.0.2", 1) },
		"a path more":    func(row *api.OIDCProvider) { row.Issuer += "/realm" },
		"private":        func(row *api.OIDCProvider) { row.Issuer = "https://10.0.0.1" },
		"metadata":       func(row *api.OIDCProvider) { row.Issuer = "https://169.254.169.254" },
		"plain http":     func(row *api.OIDCProvider) { row.Issuer = strings.Replace(p.URL, "https", "http", 1) },
	} {
		row := p.row
		change(&row)
		_, err := p.relying.Begin(t.Context(), &row)
		if api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "oidc_provider/corp") {
			t.Errorf("%s: %v", what, err)
		}
	}
	row := p.row
	row.RedirectURL = ""
	if _, err := p.relying.Begin(t.Context(), &row); api.CodeOf(err) != api.CodeConflict {
		t.Errorf("no redirect_url: %v", err)
	}
	wrong := oidc.New(oidc.Config{Client: p.Client(), Secret: func(context.Context, *api.OIDCProvider) (string, error) { return "another", nil }})
	begun, err := wrong.Begin(t.Context(), &p.row)
	if err != nil {
		t.Fatal(err)
	}
	code := p.SignIn(t, begun.URL).Get("code")
	_, err = wrong.Finish(t.Context(), &p.row, code, *begun)
	if err == nil || strings.Contains(fmt.Sprint(err), "another") {
		t.Errorf("the wrong secret: %v", err)
	}
}
