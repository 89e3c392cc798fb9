package daemon

import (
	"context"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/plugins/vault"
)

// leaderCheckInterval is how often a follower checks whether it has to take over the renewal of a shared token.
const leaderCheckInterval = 10 * time.Second

// renewVaultTokens keeps the tokens of the seal, the PKI and the secret stores valid until ctx ends. Without any of
// them it only waits for a secret store to be declared.
func (d *Daemon) renewVaultTokens(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer panics.Catch(ctx)
	for name, client := range d.config.Vaults {
		panics.Go(ctx, &running, func() { d.keepTokenAlive(ctx, name, client) })
	}
	for ctx.Err() == nil {
		d.renewStoreTokens(ctx, d.node.Cluster.State().Read())
	}
	return nil
}

// renewStoreTokens renews the tokens of the secret stores until one of the stores changes or ctx ends. It does so whether
// or not a VM on this node uses the store, because a VM can fail over to it at any time. Stores with AppRole or JWT
// need no timer here: a node logs in when it needs them.
func (d *Daemon) renewStoreTokens(ctx context.Context, view *fsm.View) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for row := range fsm.SecretStores.All(view) {
		if row.Auth.Method != api.StoreAuthToken {
			continue
		}
		name := api.KindSecretStore + "/" + row.Name
		store, err := d.openVault(row, d.renewalCredential(row))
		if err != nil {
			d.node.Logger.Warn("cannot renew the Vault token", "for", name, "error", err)
		} else if client, ok := store.(vault.Renewer); ok {
			if row.Auth.File == "" {
				client = leaderRenewer{client, d.node.Cluster.IsLeader}
			}
			panics.Go(ctx, &running, func() { d.keepTokenAlive(ctx, name, client) })
		}
	}
	select {
	case <-ctx.Done():
	case <-fsm.SecretStores.Watch(view):
	}
}

// renewalCredential reads the token of a store. A token in a secret is opened once per version, so that renewals do not
// fill the audit log.
func (d *Daemon) renewalCredential(row *api.SecretStore) func(context.Context) ([]byte, error) {
	var token []byte
	var version uint64
	return func(context.Context) ([]byte, error) {
		if row.Auth.File != "" {
			return ReadCredential(d.config.Credentials, row)
		}
		secret := fsm.Secrets.Get(d.node.Cluster.State().Read(), row.Auth.Credential())
		if secret == nil {
			return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindSecret, row.Auth.Credential())
		}
		if token == nil || version != secret.Version {
			opened, err := d.leaderCredential(row, "the token renewal timer")
			if err != nil {
				return nil, err
			}
			token, version = opened, secret.Version
		}
		return token, nil
	}
}

func (d *Daemon) keepTokenAlive(ctx context.Context, name string, client vault.Renewer) {
	vault.KeepAlive(ctx, client, func(err error) {
		if err != nil {
			d.node.Logger.Warn("cannot renew the Vault token", "for", name, "error", err)
			return
		}
		d.node.Logger.Info("Vault token renewal has resumed", "for", name)
	})
}

// leaderRenewer renews a token that all nodes share, but only while this node is the leader.
type leaderRenewer struct {
	vault.Renewer
	isLeader func() bool
}

// Renew implements vault.Renewer.
func (r leaderRenewer) Renew(ctx context.Context) (time.Duration, error) {
	if !r.isLeader() {
		return leaderCheckInterval, nil
	}
	return r.Renewer.Renew(ctx)
}
