package vault

import (
	"context"
	"encoding/base64"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// wrappedMax is how many characters an encrypted key has at most.
const wrappedMax = 4 << 10

// Transit encrypts keys with one that never leaves the transit engine of a Vault
// or OpenBao. It is safe for concurrent use.
type Transit struct {
	store      *Store
	mount, key string
}

// NewTransit makes one for a key of the engine at mount. It asks nothing yet.
func NewTransit(c Config, mount, key string) (*Transit, error) {
	s, err := New(c)
	return &Transit{store: s, mount: mount, key: key}, err
}

// Wrap encrypts a key. It blocks until there is an answer, ctx ends, or Timeout
// has passed.
func (t *Transit) Wrap(ctx context.Context, key []byte) (string, error) {
	wrapped, err := t.ask(ctx, "encrypt", "plaintext", base64.StdEncoding.EncodeToString(key), "ciphertext")
	if err == nil && (len(wrapped) > wrappedMax || !strings.HasPrefix(wrapped, "vault:v")) {
		return "", t.store.nonsense("an invalid encrypted key")
	}
	return wrapped, err
}

// Unwrap is the key that Wrap was given. It blocks as Wrap does.
func (t *Transit) Unwrap(ctx context.Context, wrapped string) ([]byte, error) {
	text, err := t.ask(ctx, "decrypt", "ciphertext", wrapped, "plaintext")
	if err != nil {
		return nil, err
	}
	key, err := base64.StdEncoding.DecodeString(text)
	if err != nil || len(key) == 0 {
		return nil, t.store.nonsense("an invalid key")
	}
	return key, nil
}

// Close gives back what the store has granted.
func (t *Transit) Close(ctx context.Context) error { return t.store.Close(ctx) }

func (t *Transit) ask(ctx context.Context, verb, field, value, wanted string) (string, error) {
	answer, err := t.store.ask(ctx, t.mount+"/"+verb+"/"+t.key, map[string]any{field: value})
	if deniedByPolicy(err) {
		return "", t.store.fail(api.CodeForbidden, "denied this node access to key %s", t.key).
			Do("check its role's policy: it needs update on %s/encrypt/%s and %s/decrypt/%s", t.mount, t.key, t.mount, t.key)
	}
	if err != nil {
		return "", err
	}
	text, _ := answer[wanted].(string)
	if text == "" {
		return "", t.store.nonsense("an empty result")
	}
	return text, nil
}
