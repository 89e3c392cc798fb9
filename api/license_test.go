package api_test

import (
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// licenseTokens returns a key, a token that it has signed, and tokens that must not pass for signed by it.
func licenseTokens() (public ed25519.PublicKey, good string, bad map[string]string) {
	key, other := ed25519.NewKeyFromSeed(make([]byte, 32)), ed25519.NewKeyFromSeed([]byte(strings.Repeat("x", 32)))
	public, encode := key.Public().(ed25519.PublicKey), base64.RawURLEncoding.EncodeToString
	const header, claims = `{"alg":"EdDSA"}`, `{"sub":"shop","jti":"gold","exp":2000000000}`
	text := func(header, claims string) string { return encode([]byte(header)) + "." + encode([]byte(claims)) }
	sign := func(key ed25519.PrivateKey, text string) string {
		return text + "." + encode(ed25519.Sign(key, []byte(text)))
	}
	good, symmetric := sign(key, text(header, claims)), text(`{"alg":"HS256"}`, claims)
	mac := hmac.New(sha256.New, public)
	_, _ = mac.Write([]byte(symmetric))
	jwk := `{"alg":"EdDSA","jwk":{"kty":"OKP","crv":"Ed25519","x":"` + encode(other.Public().(ed25519.PublicKey)) + `"}}`
	return public, good, map[string]string{
		"altered":        text(header, strings.Replace(claims, "2", "3", 1)) + good[strings.LastIndex(good, "."):],
		"unsigned":       text(header, claims) + ".",
		"foreign":        sign(other, text(header, claims)),
		"alg none":       text(`{"alg":"none"}`, claims) + ".",
		"signed none":    sign(key, text(`{"alg":"none"}`, claims)),
		"HS256":          symmetric + "." + encode(mac.Sum(nil)),
		"embedded jwk":   sign(other, text(jwk, claims)),
		"crit":           sign(key, text(`{"alg":"EdDSA","crit":["b64"]}`, claims)),
		"without exp":    sign(key, text(header, `{"sub":"shop","jti":"gold"}`)),
		"negative limit": sign(key, text(header, `{"sub":"shop","jti":"gold","exp":1,"limits":{"vms":-1}}`)),
		"four parts":     good + ".",
		"too long":       good + strings.Repeat(" ", api.LicenseTokenMax),
		"empty":          "",
	}
}

func TestOnlyAnUnalteredLicenseOfTheKeyIsAccepted(t *testing.T) {
	t.Parallel()
	key, good, bad := licenseTokens()
	if l, err := api.ParseLicense(good[:40] + "\r\n" + good[40:] + "\n"); err != nil || !l.SignedBy(key) || l.Tenant != "shop" {
		t.Fatalf("got %+v, %v", l, err)
	}
	for name, token := range bad {
		if l, err := api.ParseLicense(token); err == nil && l.SignedBy(key) {
			t.Errorf("%s is accepted", name)
		}
	}
}

func FuzzParseLicense(f *testing.F) {
	key, good, bad := licenseTokens()
	f.Add(good)
	for _, token := range bad {
		f.Add(token)
	}
	f.Fuzz(func(t *testing.T, token string) {
		if l, err := api.ParseLicense(token); err == nil && l.SignedBy(key) && strings.Join(strings.Fields(token), "") != good {
			t.Errorf("%q is accepted", token)
		}
	})
}
