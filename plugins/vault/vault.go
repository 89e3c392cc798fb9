// Package vault has values of secrets from HashiCorp Vault or OpenBao, out of their
// KV engine, version 2, and has their transit engine encrypt keys. Nodes prove
// themselves by the token, AppRole or JWT methods of authentication (https://developer.hashicorp.com/vault/api-docs).
//
// What the other end says is foreign: it is bounded in size and time, checked,
// and in no error. Its words are told by what they mean.
package vault

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	vaultapi "github.com/hashicorp/vault/api"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Limits of what is asked of a store.
const (
	Timeout        = 20 * time.Second // of one call, signing in included
	AnswerBytesMax = 1 << 20
	CallsMax       = 8 // at a time; others wait
	tokenBytesMax  = 8 << 10
	credentialMax  = 16 << 10             // bytes of what a node proves itself with
	leaseMax       = 10 * 365 * 24 * 3600 // seconds; more makes no sense
	closeTimeout   = 5 * time.Second
)

// Config is what a Store needs. All but Now are required.
type Config struct {
	Store *api.SecretStore
	// Client refuses addresses that nobody has business with, and trusts what
	// the store's CA has signed.
	Client *http.Client
	// Credential is what this node proves itself with: a token, a secret ID or a
	// JWT. It is asked for when it is needed, and not kept.
	Credential func(ctx context.Context) ([]byte, error)
	Now        func() time.Time // nil: time.Now
}

// Store is a plugins.SecretStore.
type Store struct {
	row        *api.SecretStore
	credential func(ctx context.Context) ([]byte, error)
	now        func() time.Time

	client    *vaultapi.Client // with a token
	anonymous *vaultapi.Client // for signing in
	calls     chan struct{}    // one token for each call in progress
	breaker   breaker

	gate    chan struct{} // one token: whoever has it may touch session
	session session
}

// New makes a Store. It asks nothing yet.
func New(c Config) (*Store, error) {
	s := &Store{row: c.Store, credential: c.Credential, now: c.Now, calls: make(chan struct{}, CallsMax), gate: make(chan struct{}, 1)}
	if s.now == nil {
		s.now = time.Now
	}
	var err error
	if s.client, err = s.newClient(c.Client); err != nil {
		return nil, err
	}
	s.anonymous, err = s.newClient(c.Client)
	return s, err
}

// newClient makes a client of the API that knows what it is told, and nothing of
// the environment.
func (s *Store) newClient(guarded *http.Client) (*vaultapi.Client, error) {
	within := *guarded
	within.Transport = bounded{guarded.Transport}
	within.CheckRedirect = func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }
	client, err := vaultapi.NewClient(&vaultapi.Config{Address: s.row.Address, HttpClient: &within, MaxRetries: 0, DisableRedirects: true})
	if err != nil {
		return nil, s.fail(api.CodeUnavailable, "is not accessible from this node: the agent's environment has invalid VAULT_ variables").
			Do("remove them from the agent's environment")
	}
	client.ClearToken()
	client.SetHeaders(http.Header{vaultapi.RequestHeaderName: {"true"}})
	if s.row.Namespace != "" {
		client.SetNamespace(s.row.Namespace)
	}
	return client, nil
}

// Read implements plugins.SecretStore.
func (s *Store) Read(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	path, err := s.pathOf(at)
	if err != nil {
		return plugins.SecretValue{}, err
	}
	data, err := s.ask(ctx, s.row.MountPath()+"/data/"+path, nil)
	if err != nil {
		return plugins.SecretValue{}, err
	}
	return s.valueIn(data, at)
}

// valueIn takes a field out of what the KV engine says.
func (s *Store) valueIn(data map[string]any, at plugins.SecretPlace) (plugins.SecretValue, error) {
	fields, ok := data["data"].(map[string]any)
	if !ok {
		return plugins.SecretValue{}, s.fail(api.CodeNotFound, "has no secret at %s: the latest version was deleted", at.Path)
	}
	about, _ := data["metadata"].(map[string]any)
	version, ok := number(about["version"])
	if !ok || version < 1 {
		return plugins.SecretValue{}, s.nonsense("a value without a version").Do("check that mount %s is a KV version 2 engine",
			s.row.MountPath())
	}
	if ofNamesake(about, at) {
		return plugins.SecretValue{}, s.fail(api.CodeNotFound, "has only an earlier tenant's value at %s", at.Path).
			Do("store this tenant's value with: vault kv put %s/%s", s.row.MountPath(), s.row.PathOf(at.Tenant, at.Path))
	}
	switch value := fields[at.Field].(type) {
	case nil:
		return plugins.SecretValue{}, s.fail(api.CodeNotFound, "has no field %s at %s", at.Field, at.Path)
	case string:
		if n := len(value); n == 0 || n > api.SecretValueMax {
			return plugins.SecretValue{}, s.fail(api.CodeInvalid, "has %d bytes in field %s at %s", n, at.Field, at.Path).Allow("1 to %d", api.SecretValueMax)
		}
		return plugins.SecretValue{Value: []byte(value), Version: uint64(version)}, nil
	}
	return plugins.SecretValue{}, s.fail(api.CodeInvalid, "has a non-string value in field %s at %s", at.Field, at.Path).
		Allow("a string; quote numbers")
}

// ofNamesake reports whether a version was stored for an earlier tenant, or does not say when it was stored.
func ofNamesake(metadata map[string]any, at plugins.SecretPlace) bool {
	text, _ := metadata["created_time"].(string)
	created, _ := time.Parse(time.RFC3339Nano, text) // zero after an error
	return !at.Since.IsZero() && !created.After(at.Since)
}

// Version implements plugins.SecretStore.
func (s *Store) Version(ctx context.Context, at plugins.SecretPlace) (uint64, error) {
	path, err := s.pathOf(at)
	if err != nil {
		return 0, err
	}
	data, err := s.ask(ctx, s.row.MountPath()+"/metadata/"+path, nil)
	if err != nil {
		return 0, err
	}
	version, ok := number(data["current_version"])
	if !ok || version < 0 {
		return 0, s.nonsense("metadata without a version")
	}
	if version == 0 {
		return 0, s.fail(api.CodeNotFound, "has no version at %s", at.Path)
	}
	return uint64(version), nil
}

// Close implements plugins.SecretStore: the token that the store has given is
// revoked. One that somebody else has got stays theirs.
func (s *Store) Close(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, closeTimeout)
	defer cancel()
	if err := take(ctx, s.gate); err != nil {
		return s.fail(api.CodeUnavailable, "is in use")
	}
	defer func() { <-s.gate }()
	had := s.session
	s.session = session{}
	if had.token == "" || !had.own {
		return nil
	}
	err := s.revoke(ctx)
	s.client.ClearToken()
	if err != nil {
		return s.problem(err)
	}
	return nil
}

// ask reads one path, or with a body writes there, signing in where that is
// needed.
func (s *Store) ask(ctx context.Context, path string, body map[string]any) (map[string]any, error) {
	within, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	if err := take(within, s.calls); err != nil {
		return nil, s.fail(api.CodeUnavailable, "is still busy with earlier requests")
	}
	defer func() { <-s.calls }()
	if s.row.Auth.File != "" && s.breaker.failing() { // for a new cluster secret, the store is opened again
		if credential, err := s.credential(within); err == nil {
			s.breaker.useCredential(credential)
		}
	}
	probe, err := s.breaker.begin(s.now(), s)
	if err != nil {
		return nil, err
	}
	data, err := s.askSignedIn(within, path, body)
	s.breaker.end(s.now(), probe, err, ctx.Err() != nil)
	return data, err
}

func (s *Store) askSignedIn(ctx context.Context, path string, body map[string]any) (map[string]any, error) {
	token, fresh, err := s.token(ctx, "")
	if err != nil {
		return nil, err
	}
	data, err := s.call(ctx, path, body)
	if api.CodeOf(err) == api.CodeForbidden && !fresh { // the token may have been revoked meanwhile
		if _, _, err := s.token(ctx, token); err != nil {
			return nil, err
		}
		data, err = s.call(ctx, path, body)
	}
	return data, err
}

func (s *Store) call(ctx context.Context, path string, body map[string]any) (map[string]any, error) {
	var answer *vaultapi.Secret
	var err error
	if body == nil {
		answer, err = s.client.Logical().ReadWithContext(ctx, path)
	} else {
		answer, err = s.client.Logical().WriteWithContext(ctx, path, body)
	}
	if err != nil {
		return nil, s.problem(err)
	}
	if answer == nil || answer.Data == nil {
		return nil, s.fail(api.CodeNotFound, "has no secret at that path")
	}
	return answer.Data, nil
}

// pathOf is where a place is in the KV engine. Objects have been checked; that a
// path leads nowhere else must not depend on that.
func (s *Store) pathOf(at plugins.SecretPlace) (string, error) {
	if err := api.CheckName("tenant", at.Tenant); err != nil {
		return "", err
	}
	if _, err := api.ParseStoredSecret("secret", "s/"+at.Path+"#"+at.Field); err != nil {
		return "", err
	}
	return s.row.PathOf(at.Tenant, at.Path), nil
}

// take waits for a token of a channel.
func take(ctx context.Context, from chan struct{}) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	default:
	}
	select {
	case from <- struct{}{}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// number is a whole number of an answer.
func number(v any) (int64, bool) {
	n, ok := v.(json.Number)
	if !ok {
		return 0, false
	}
	out, err := n.Int64()
	return out, err == nil
}
