//go:build e2e

package cluster_test

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

const (
	keyUsers = 3
	keyLasts = 2 * time.Second // until it is revoked
	keyPause = 300 * time.Millisecond
)

// keyring is the API keys of a run, which are revoked while they are used.
type keyring struct {
	*book
	c *harness.Cluster

	mu   sync.Mutex // guards what follows
	keys []*api.ShownSecret
}

// revokedKeys has keys made and revoked through one node, and used through all.
func revokedKeys(ctx context.Context, t *testing.T, c *harness.Cluster, clients *sync.WaitGroup, from func(i int) *client.Client) *book {
	t.Helper()
	k := &keyring{c: c, book: &book{name: "API keys", step: goodUntilRevoked, began: time.Now(),
		wants: map[string]int{"make": 5, "revoke": 5, "read": 10, "write": 10, "read unauthenticated": 2, "write unauthenticated": 2}}}
	conn := from(0)
	clients.Go(func() { k.issue(ctx, conn) })
	for i := range keyUsers {
		clients.Go(func() { k.use(ctx, i+1) })
	}
	return k.book
}

// goodUntilRevoked: a key opens everything from the answer on with which it was made, and
// nothing from the answer on with which it was revoked.
func goodUntilRevoked(state string, d deed, a answer) (bool, string) {
	const good, revoked = "good", "revoked"
	switch {
	case d.what == "make" && state == "":
		return a.code == "", good
	case d.what == "revoke" && state == good:
		return a.code == "", revoked
	}
	return (a.code == "") == (state == good && d.what != "make"), state
}

func (k *keyring) issue(ctx context.Context, conn *client.Client) {
	for n := 0; ctx.Err() == nil; n++ {
		name := fmt.Sprintf("passing-%d", n)
		_, err := k.do(0, deed{what: "make", key: name, request: rand.Text()}, func(o client.Option) (string, error) {
			shown, err := conn.CreateAPIKey(context.Background(), client.NewKey{Name: name, NoOwner: true, Role: api.RoleAdmin}, o)
			if api.CodeOf(err) == api.CodeConflict {
				err = api.Errorf(api.CodeUnknown, "an earlier try may have made it, and nobody has its secret") // each has another one
			}
			if err == nil {
				k.mu.Lock()
				defer k.mu.Unlock()
				k.keys = append(k.keys, shown)
			}
			return "", err
		})
		if err != nil {
			continue
		}
		rest(ctx, keyLasts)
		_, _ = k.do(0, deed{what: "revoke", key: name, request: rand.Text()}, func(o client.Option) (string, error) {
			return "", client.Resource[api.APIKey](conn, api.KindAPIKey).Delete(context.Background(), "", name, 0, o)
		})
	}
}

// latest is the last key, or now and then the one before it, which is revoked; nil: there is none.
func (k *keyring) latest() *api.ShownSecret {
	k.mu.Lock()
	defer k.mu.Unlock()
	last := len(k.keys) - 1
	if last > 0 && mathrand.IntN(4) == 0 {
		last--
	}
	if last < 0 {
		return nil
	}
	return k.keys[last]
}

// use reads and writes with the keys, beginning at the id-th node.
func (k *keyring) use(ctx context.Context, id int) {
	at := id % len(k.c.Nodes)
	var addresses []string
	for _, n := range slices.Concat(k.c.Nodes[at:], k.c.Nodes[:at]) {
		addresses = append(addresses, n.Address)
	}
	conns := map[string]*client.Client{}
	for n := 0; ctx.Err() == nil; n++ {
		rest(ctx, keyPause)
		key := k.latest()
		if key == nil {
			continue
		}
		conn := conns[key.Name]
		if conn == nil {
			var err error
			if conn, err = client.New(client.Config{Addresses: addresses, CAFile: k.c.CAFile(), Key: key.Key, Timeout: linearTimeout}); err != nil {
				panic(err) // the same addresses and certificate served the other clients
			}
			defer conn.Close()
			conns[key.Name] = conn
		}
		if mathrand.IntN(2) == 0 {
			_, _ = k.do(id, deed{what: "read", key: key.Name}, func(client.Option) (string, error) {
				_, _, err := tenants(conn).Get(context.Background(), "", api.DefaultTenant, client.ReadOptions{})
				return "", err
			})
			continue
		}
		_, _ = k.do(id, deed{what: "write", key: key.Name, request: rand.Text()}, func(o client.Option) (string, error) {
			_, err := tenants(conn).Put(context.Background(), &api.Tenant{Meta: api.Meta{Name: fmt.Sprintf("%s-%d-%d", key.Name, id, n)}}, o)
			return "", err
		})
	}
}

// TestModelCatchesARevokedKey shows that the check of keys can fail.
func TestModelCatchesARevokedKey(t *testing.T) {
	t.Parallel()
	op := func(what string, code api.Code) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: what, key: "k"}, Output: answer{code: code}}
	}
	made, revoked := op("make", ""), op("revoke", "")
	for _, test := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"used, revoked, refused", []porcupine.Operation{made, op("read", ""), op("write", ""), revoked, op("read", api.CodeUnauthenticated), op("write", api.CodeUnauthenticated)}, true},
		{"it reads on", []porcupine.Operation{made, revoked, op("read", "")}, false},
		{"it writes on", []porcupine.Operation{made, revoked, op("write", "")}, false},
		{"a new one is refused", []porcupine.Operation{made, op("read", api.CodeUnauthenticated)}, false},
		{"one is made twice", []porcupine.Operation{made, made}, false},
	} {
		if got := lawful(goodUntilRevoked, test.ops...); got != test.want {
			t.Errorf("%s: the model takes it: %v, want %v", test.name, got, test.want)
		}
	}
}
