package daemon

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/httpd"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// renewKey is how the leader gives an API key a new secret by itself.
func (d *Daemon) renewKey(ctx context.Context, key *api.APIKey, now time.Time, overlap time.Duration) (fsm.Entry, error) {
	return httpd.DeliverKey(ctx, d, key, "renew-key/"+rand.Text(), now, overlap)
}

// keyStores is how it puts API keys into stores outside of the cluster.
type keyStores struct{ d *Daemon }

// New implements control.KeyStores.
func (keyStores) New(name string) (key, hash string) {
	secret, hash := httpd.NewSecret()
	return httpd.FormatKey(name, secret), hash
}

// Open implements control.KeyStores.
func (s keyStores) Open(_ context.Context, key *api.APIKey) (control.KeyPlace, error) {
	name, place := s.d.placeOf(key.Into)
	row := fsm.SecretStores.Get(s.d.node.Cluster.State().Read(), name)
	if row == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecretStore, name)
	}
	store, err := s.d.openVault(row, func(context.Context) ([]byte, error) {
		return s.d.leaderCredential(row, api.KindAPIKey+"/"+key.Name)
	})
	if err != nil {
		return nil, err
	}
	return keyPlace{store: store, at: place}, nil
}

// leaderCredential is what the leader proves itself to a store with, for an object
// of the cluster.
func (d *Daemon) leaderCredential(row *api.SecretStore, why string) ([]byte, error) {
	if row.Auth.File != "" {
		return ReadCredential(d.config.Credentials, row)
	}
	value, _, err := d.Open(row.Auth.Credential())
	d.config.Audit(api.Access{Time: time.Now().UTC(), By: "node:" + d.node.Name, Verb: "reveal", Kind: api.KindSecret,
		Object: row.Auth.Credential(), Code: api.CodeOf(err), Count: 1,
		Reason: "for " + api.KindSecretStore + "/" + row.Name + ", which " + why + " refers to",
	})
	return value, err
}

// keyPlace is one place in such a store.
type keyPlace struct {
	store plugins.SecretKeeper
	at    plugins.SecretPlace
}

// Held implements control.KeyPlace.
func (p keyPlace) Held(ctx context.Context) (hash string, version uint64, err error) {
	held, err := p.store.Held(ctx, p.at)
	return httpd.HashKey(string(held.Value)), held.Version, err
}

// Put implements control.KeyPlace.
func (p keyPlace) Put(ctx context.Context, key string, version uint64) (uint64, error) {
	return p.store.Put(ctx, p.at, plugins.SecretValue{Value: []byte(key), Version: version})
}

// Close implements control.KeyPlace.
func (p keyPlace) Close(ctx context.Context) {
	within, cancel := context.WithTimeout(context.WithoutCancel(ctx), keyStoreClose)
	defer cancel()
	_ = p.store.Close(within) // what it has granted ends by itself, too
}

const keyStoreClose = 5 * time.Second // for what a store granted to be given back
