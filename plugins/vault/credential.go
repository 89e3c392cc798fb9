package vault

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// roleName matches a name that is safe in a path.
var roleName = lazy.Regexp(`^\w[\w. -]{0,255}$`)

// checkCredential reports a secret ID or JWT with which the next login would fail. The token of the last login can outlive
// both by weeks. The caller holds the gate.
func (s *Store) checkCredential(ctx context.Context) error {
	credential, err := s.credential(ctx)
	if err != nil {
		return err
	}
	text := strings.TrimSpace(string(credential))
	if s.row.Auth.Method == api.StoreAuthAppRole {
		return s.checkSecretID(ctx, text)
	}
	if ends := expiryOfJWT(text); !ends.IsZero() && ends.Before(s.now()) {
		return s.fail(api.CodeInvalid, "the JWT has expired, so the next login will fail").Do("replace it")
	}
	return nil
}

// checkSecretID looks the secret ID up, which does not count as a use. The role's policy need not allow that.
func (s *Store) checkSecretID(ctx context.Context, id string) error {
	if s.session.role == "" {
		return nil
	}
	path := "auth/" + s.row.Auth.MountPath() + "/role/" + s.session.role + "/secret-id/lookup"
	answer, err := s.client.Logical().WriteWithContext(ctx, path, map[string]any{"secret_id": id})
	if err != nil {
		if err := s.problem(err); api.CodeOf(err) == api.CodeUnavailable {
			return err
		}
		s.session.role = "" // until the next renewal
		return nil
	}
	const replace = "replace it with one that has no TTL and no use limit"
	if answer == nil {
		return s.fail(api.CodeInvalid, "the secret ID has expired or is used up, so the next login will fail").Do(replace)
	}
	stamp := func(field string) time.Time {
		text, _ := answer.Data[field].(string)
		at, _ := time.Parse(time.RFC3339, text) // zero without a TTL
		return at
	}
	ends := stamp("expiration_time")
	warning := min(expiryWarning, ends.Sub(stamp("creation_time"))/4) // a short-lived one is probably replaced automatically
	if ends.IsZero() || ends.Sub(s.now()) > warning {
		return nil
	}
	return s.fail(api.CodeInvalid, "the secret ID is valid only until %s", ends.UTC().Format("2006-01-02 15:04 MST")).Do(replace)
}

// expiryOfJWT is zero if the token does not state one.
func expiryOfJWT(token string) time.Time {
	_, rest, _ := strings.Cut(token, ".")
	payload, _, _ := strings.Cut(rest, ".")
	raw, err := base64.RawURLEncoding.DecodeString(payload)
	var claims struct{ Exp float64 }
	if err != nil || json.Unmarshal(raw, &claims) != nil || claims.Exp <= 0 {
		return time.Time{}
	}
	return time.Unix(int64(claims.Exp), 0)
}
