package httpd

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/emptyfilter"
)

type tokenBody struct {
	Witness bool          `json:"witness,omitempty" doc:"the token admits only a witness (a voter that runs no VMs)"`
	TTL     time.Duration `json:"ttl_ns,omitempty" doc:"nanoseconds until the token expires, from 1 minute to 24 hours; default: 15 minutes"`
}

type keyBody struct {
	Name      string    `json:"name" maxLength:"63"`
	Owner     string    `json:"owner,omitempty" maxLength:"63" doc:"owning user, who limits its permissions; default: the caller"`
	NoOwner   bool      `json:"no_owner,omitempty" doc:"the cluster owns the key, so it outlives its creator; only for admins"`
	Role      string    `json:"role" maxLength:"63" doc:"a built-in or custom role"`
	Tenants   []string  `json:"tenants,omitempty" maxItems:"64" doc:"tenants in which the role applies; default: the creator's or owner's"`
	Addresses []string  `json:"addresses,omitempty" maxItems:"64" doc:"networks from which the key may be used, e.g. 10.0.0.0/8; default: any"`
	Expires   time.Time `json:"expires,omitzero" doc:"expiry time; default: 90 days from now"`
	Forever   bool      `json:"forever,omitempty" doc:"the key does not expire"`
	Into      string    `json:"into,omitempty" maxLength:"256" doc:"secret that stores the auto-rotated key, e.g. ops/ci or vault/ops/ci#key"`
	IntoOf    string    `json:"into_tenant,omitempty" maxLength:"63" doc:"tenant of the secret named by into; default: default"`
	Rate      int       `json:"rate,omitempty" minimum:"0" doc:"reads per minute and node (writes: half), if lower than key_rate"`
}

type rotateBody struct {
	OverlapSeconds *int64    `json:"overlap_seconds,omitempty" minimum:"0" maximum:"604800" doc:"validity of the old secret; default: 7 days"`
	Expires        time.Time `json:"expires,omitzero" doc:"new expiry time; default: 90 days from now, or never if the key does not expire"`
	Forever        bool      `json:"forever,omitempty" doc:"the key does not expire"`
}

// keyReach is what may be changed of an API key; what is left out stays as it is.
type keyReach struct {
	Role      string    `json:"role,omitempty" maxLength:"63" doc:"a built-in or custom role"`
	Tenants   *[]string `json:"tenants,omitempty" maxItems:"64" doc:"tenants in which the role applies"`
	Addresses *[]string `json:"addresses,omitempty" maxItems:"64" doc:"networks from which the key may be used, e.g. 10.0.0.0/8"`
	Rate      *int      `json:"rate,omitempty" minimum:"0" doc:"requests per minute, if lower than the cluster's limit; 0: that limit"`
	Modified  uint64    `json:"modified,omitempty" doc:"revision to update, unless If-Match is set"`

	AllTenants bool `json:"all_tenants,omitempty" doc:"remove the limit to tenants; the key still has at most those of its owner"`
	AnyAddress bool `json:"any_address,omitempty" doc:"remove the limit to networks"`
}

// keyFilter returns the new value of a key's list: nil if it is unchanged, and an empty list only if the field named by all is set.
func keyFilter(field string, list *[]string, all string, cleared bool) (*[]string, error) {
	switch {
	case cleared && list != nil:
		return nil, api.Invalid(field, "cannot be combined with %s", all)
	case cleared:
		return &[]string{}, nil
	case list != nil && len(*list) == 0:
		return nil, emptyfilter.Refusal(field).Do("add an entry; to match everything, omit this field and set %s to true", all)
	}
	return list, nil
}

type keyReachInput struct {
	WriteOptions
	Name    string `path:"name" maxLength:"63" doc:"name of the key"`
	IfMatch string `header:"If-Match" maxLength:"32" doc:"ETag of the revision to update"`
}

func (s *Server) registerSecrets() error {
	right := func(v authz.Verb, kind string) authz.Right {
		return authz.Right{Verb: v, Kind: kind, Scope: authz.ScopeCluster}
	}
	return errors.Join(
		handle(s, route{method: http.MethodPost, path: "/v1/join_tokens", right: right(authz.Create, api.KindToken), change: true,
			body: tokenBody{}, bytes: VerbBytesMax, answer: api.ShownSecret{}, status: http.StatusCreated,
			summary: "Create a join token for one node",
			about:   "The token is shown once and is valid for 15 minutes by default."}, (*exchange).createToken),
		handle(s, route{method: http.MethodPost, path: "/v1/api_keys", right: right(authz.Create, api.KindAPIKey), change: true, drafts: true,
			body: keyBody{}, bytes: VerbBytesMax, answer: api.ShownSecret{}, status: http.StatusCreated, summary: "Create an API key",
			about: "The key is shown once."}, (*exchange).createKey),
		handle(s, route{method: http.MethodPut, path: "/v1/api_keys/{name}", right: right(authz.Update, api.KindAPIKey), change: true,
			body: keyReach{}, bytes: VerbBytesMax, answer: api.APIKey{}, summary: "Update an API key's permissions and allowed networks",
			about: "Omitted fields and the secret are unchanged. The update takes effect immediately. The caller cannot grant more than " +
				"it could to a new key, and a key cannot update itself. Send the current revision in If-Match or as modified; without it, " +
				"the response is 428."}, (*exchange).changeKey),
		handle(s, route{method: http.MethodPost, path: "/v1/api_keys/{name}/rotate", right: right(authz.Update, api.KindAPIKey), change: true,
			body: rotateBody{}, bytes: VerbBytesMax, answer: api.ShownSecret{}, summary: "Rotate an API key's secret",
			about: "The key is shown once. By default, the old secret stays valid for seven days."}, (*exchange).rotateKey),
		handle(s, route{method: http.MethodDelete, path: "/v1/join_tokens/{name}", right: right(authz.Delete, api.KindToken), change: true,
			status: http.StatusNoContent, summary: "Revoke a join token"},
			func(x *exchange, in *namedInput) error {
				return x.change(in.Plan, fsm.DeleteToken.Entry(fsm.Named{Name: in.Name}), x.nothing)
			}),
		handle(s, route{method: http.MethodDelete, path: "/v1/api_keys/{name}", right: right(authz.Delete, api.KindAPIKey), change: true,
			status: http.StatusNoContent, summary: "Revoke an API key",
			about: "The key can no longer make changes once this returns. Its streams close within a second."},
			func(x *exchange, in *namedInput) error {
				if err := x.grantsAs(in.Name); err != nil {
					return err
				}
				return x.change(in.Plan, fsm.DeleteKey.Entry(fsm.KeyDelete{Name: in.Name, Revision: x.revisionFor(api.KindAPIKey, in.Name)}), x.nothing)
			}))
}

// NewSecret makes the secret part of a key or token, 256 random bits, and the
// hash that is stored of it.
func NewSecret() (secret, hash string) {
	raw := make([]byte, 32)
	_, _ = rand.Read(raw) // never fails: the program ends instead
	secret = strings.ToLower(base32.StdEncoding.WithPadding(base32.NoPadding).EncodeToString(raw))
	return secret, HashSecret(secret)
}

// HashSecret is what is stored of a secret.
func HashSecret(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// HashKey is what is stored of an API key as users hold it; empty: it is none.
func HashKey(key string) string {
	_, hash, _ := cutCredential(key, keyPrefix)
	return hash
}

// FormatKey is an API key as users hold it.
func FormatKey(name, secret string) string { return keyPrefix + name + "_" + secret }

// createToken makes a join token. Its secret differs in every attempt, so a
// repeated request makes another token; the first one expires unused.
func (x *exchange) createToken(in *clusterCreateInput) error {
	var body tokenBody
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	ttl := cmp.Or(body.TTL, api.JoinTokenLife)
	if ttl < time.Minute || ttl > api.JoinTokenLifeMax {
		return api.Invalid("ttl_ns", "is %v", ttl).Allow("1m to %.0fh", api.JoinTokenLifeMax.Hours())
	}
	entry, token, err := x.s.cfg.Token(ttl, body.Witness)
	if err != nil {
		return err
	}
	entry.RequestID = fmt.Sprintf("%s/%x", x.requestID, sha256.Sum256([]byte(token)))[:len(x.requestID)+9]
	return x.change(in.Plan, entry, func(out fsm.Outcome) error {
		return x.answer(http.StatusCreated, api.ShownSecret{Name: out.Key, Token: token})
	})
}

func (x *exchange) createKey(in *clusterCreateInput) error {
	var body keyBody
	if err := x.decode(&body); err != nil {
		return err
	}
	if err := api.CheckName("name", body.Name); err != nil {
		return err
	}
	if err := cmp.Or(emptyfilter.CheckList("tenants", body.Tenants), emptyfilter.CheckList("addresses", body.Addresses)); err != nil {
		return err
	}
	if err := x.askFresh(func() error { return x.mayMake(body.Name, &draft{makes: true}) }); err != nil {
		return err
	}
	expires, err := keyEnd(body.Expires, x.now(), body.Forever)
	if err != nil {
		return err
	}
	if len(body.Tenants) == 0 {
		body.Tenants = x.who.tenants
	}
	if err := x.grants(body.Role, body.Tenants); err != nil {
		return err
	}
	if err := checkKeyNetworks(body.Addresses, nil); err != nil {
		return err
	}
	owner, err := x.keyOwner(&body)
	if err != nil {
		return err
	}
	into, err := x.intoSecret(&body)
	if err != nil {
		return err
	}
	x.noteReplacedValue(into)
	secret, hash := NewSecret()
	entry := fsm.CreateKey.Entry(fsm.KeyCreate{Name: body.Name, Hash: hash, Owner: owner, Role: body.Role, Tenants: body.Tenants, Addresses: body.Addresses, Expires: expires, Rate: body.Rate, Into: into})
	entry.RequestID = x.requestID + "/" + hash[:8]
	return x.change(in.Plan, entry, func(fsm.Outcome) error {
		if into != "" {
			return x.deliverFirst(body.Name)
		}
		return x.answer(http.StatusCreated, api.ShownSecret{Name: body.Name, Key: FormatKey(body.Name, secret)})
	})
}

// keyOwner is whom a new key belongs to: the user who makes it, or whom the key
// belongs to with which it is made, unless an admin says otherwise.
func (x *exchange) keyOwner(body *keyBody) (string, error) {
	own := ""
	switch {
	case x.who.owner != nil:
		own = x.who.owner.name
	case x.who.auth.Key == "":
		own = x.who.name
	}
	switch {
	case body.NoOwner && body.Owner != "":
		return "", api.Invalid("owner", "cannot be combined with no_owner").Allow("one of the two")
	case !body.NoOwner && (body.Owner == "" || body.Owner == own):
		return own, nil
	case body.NoOwner && own == "":
		return "", nil
	case body.Owner != "" && x.tenantAdmin():
		return body.Owner, x.ownsFor(body.Owner)
	case !x.who.admin():
		return "", api.Errorf(api.CodeForbidden, "%s cannot create a key for another owner: only an admin can", x.who.name).At("owner").
			Do("omit the owner, or ask an administrator")
	}
	return body.Owner, nil
}

// keyEnd is when a key expires; zero: never.
func keyEnd(asked, now time.Time, forever bool) (time.Time, error) {
	switch {
	case forever && !asked.IsZero():
		return asked, api.Invalid("expires", "cannot be combined with forever").Allow("one of the two")
	case forever:
		return time.Time{}, nil
	case asked.IsZero():
		return now.Add(api.KeyLife).UTC().Truncate(time.Second), nil
	case !asked.After(now):
		return asked, api.Invalid("expires", "is in the past").Allow("a future time, or omit it")
	}
	return asked.UTC(), nil
}

// rotateKey gives a key a new secret; the old one works on for a while.
func (x *exchange) rotateKey(in *namedInput) error {
	var body rotateBody
	if err := x.decodeOptional(&body); err != nil {
		return err
	}
	key := fsm.APIKeys.Get(x.s.cfg.Cluster.State().Read(), in.Name)
	endless := key != nil && key.Expires.IsZero() && body.Expires.IsZero()
	expires, err := keyEnd(body.Expires, x.now(), body.Forever || endless)
	if err != nil {
		return err
	}
	if key != nil && body.Expires.IsZero() && !expires.IsZero() && key.Expires.After(expires) {
		expires = key.Expires // a new secret takes no time from a key
	}
	if err := x.grantsAs(in.Name); err != nil {
		return err
	}
	overlap := int64(api.KeyOverlap)
	if body.OverlapSeconds != nil {
		if *body.OverlapSeconds < 0 || *body.OverlapSeconds > int64(api.KeyOverlap/time.Second) {
			return api.Invalid("overlap_seconds", "invalid value %d", *body.OverlapSeconds).Allow("0 to %d", int64(api.KeyOverlap/time.Second))
		}
		overlap = *body.OverlapSeconds * int64(time.Second)
	}
	if key != nil && key.Into != "" {
		return x.redeliver(in.Plan, key, time.Duration(overlap))
	}
	secret, hash := NewSecret()
	entry := fsm.RotateKey.Entry(fsm.KeyRotate{Name: in.Name, Hash: hash, Expires: expires, Overlap: overlap, Revision: x.revisionFor(api.KindAPIKey, in.Name)})
	entry.RequestID = x.requestID + "/" + hash[:8]
	return x.change(in.Plan, entry, func(fsm.Outcome) error {
		return x.answer(http.StatusOK, api.ShownSecret{Name: in.Name, Key: FormatKey(in.Name, secret)})
	})
}

// changeKey changes what a key may do. Whoever does so must have been allowed to
// make the key as it was, and as it will be.
func (x *exchange) changeKey(in *keyReachInput) error {
	var body keyReach
	if err := x.decode(&body); err != nil {
		return err
	}
	revision, err := x.wanted(&putInput{IfMatch: in.IfMatch}, &api.Meta{Modified: body.Modified})
	if err != nil {
		return err
	}
	if in.Name == x.who.auth.Key {
		return api.Errorf(api.CodeForbidden, "a key cannot change its own permissions").On(api.KindAPIKey, in.Name).
			Do("sign in, or use another key")
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	have := fsm.APIKeys.Get(view, in.Name)
	if have == nil {
		return api.Errorf(api.CodeNotFound, "does not exist").On(api.KindAPIKey, in.Name)
	}
	if revision == 0 {
		return revisionMissing(x.kind, in.Name, &have.Meta)
	}
	if revision > have.Modified { // nobody can have seen it; what is allowed below is what Apply changes
		return unchanged(api.KindAPIKey, &have.Meta, revision)
	}
	if body.Tenants, err = keyFilter("tenants", body.Tenants, "all_tenants", body.AllTenants); err != nil {
		return err
	}
	if body.Addresses, err = keyFilter("addresses", body.Addresses, "any_address", body.AnyAddress); err != nil {
		return err
	}
	if body.Addresses != nil {
		if err := checkKeyNetworks(*body.Addresses, have.Addresses); err != nil {
			return err
		}
	}
	change := fsm.KeyChange{Name: in.Name, Role: body.Role, Tenants: body.Tenants, Addresses: body.Addresses, Rate: body.Rate, Revision: revision}
	next := change.Of(have)
	for _, k := range []*api.APIKey{have, &next} {
		if err := x.grants(k.Role, reachOfKey(view, k)); err != nil {
			return err
		}
	}
	return x.change(in.Plan, fsm.ChangeKey.Entry(change), func(out fsm.Outcome) error {
		return x.stored(http.StatusOK, x.s.resources[api.KindAPIKey], in.Name, out)
	})
}
