package daemon

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/telemetry"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/panics"
	"github.com/debvisor/debvisor/internal/service/daemon"
	"github.com/debvisor/debvisor/plugins/vault"
)

const (
	// leaderCheckInterval is how often a follower checks whether it has to take over the renewal of a shared token.
	leaderCheckInterval = 10 * time.Second
	tokenCheckInterval  = time.Minute // at most, so that a revoked token is noticed
	tokenRetryInterval  = 15 * time.Second
)

// renewVaultTokens keeps the tokens of the seal, the PKI and the secret stores valid until ctx ends. Without any of
// them it only waits for a secret store to be declared.
func (d *Daemon) renewVaultTokens(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	defer panics.Catch(ctx)
	for name, client := range d.config.Vaults {
		watched := watchedToken{client, d.node.Contacts, daemon.Contact{Kind: telemetry.TypeVault, Name: name}}
		panics.Go(ctx, &running, func() { d.keepTokenAlive(ctx, name, watched) })
	}
	for ctx.Err() == nil {
		d.renewStoreTokens(ctx, d.node.Cluster.State().Read())
	}
	return nil
}

// renewStoreTokens renews the tokens of the secret stores until one of the stores changes or ctx ends. It does so whether
// or not a VM on this node uses the store, because a VM can fail over to it at any time. With AppRole or JWT, a node
// logs in only when it needs the store.
func (d *Daemon) renewStoreTokens(ctx context.Context, view *fsm.View) {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for row := range fsm.SecretStores.All(view) {
		name := api.KindSecretStore + "/" + row.Name
		if row.Auth.Method != api.StoreAuthToken {
			panics.Go(ctx, &running, func() { d.keepTokenAlive(ctx, name, sharedLogin{d, row}) })
			continue
		}
		store, err := d.openVault(row, d.cachedCredential(row, "the token renewal timer"))
		if err != nil {
			d.node.Logger.Warn("cannot renew the Vault token", "for", name, "error", err)
			continue
		}
		watched := watchedToken{store, d.node.Contacts, contactOf(row, telemetry.PartToken)}
		var client vault.Renewer = watched
		if row.Auth.File == "" {
			client = leaderRenewer{watched, d.node.Cluster.IsLeader}
		}
		panics.Go(ctx, &running, func() { d.keepTokenAlive(ctx, name, client) })
	}
	select {
	case <-ctx.Done():
	case <-fsm.SecretStores.Watch(view):
	}
}

// cachedCredential reads the credential of a store. One in a secret is opened once per version, so that renewals do not
// fill the audit log.
func (d *Daemon) cachedCredential(row *api.SecretStore, user string) credentialFunc {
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
			opened, err := d.leaderCredential(row, user)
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
	watchedToken
	isLeader func() bool
}

// Renew implements vault.Renewer.
func (r leaderRenewer) Renew(ctx context.Context) (time.Duration, error) {
	if !r.isLeader() {
		r.contacts.Forget(r.contact)
		return leaderCheckInterval, nil
	}
	return r.watchedToken.Renew(ctx)
}

// sharedLogin renews the session that the readers on this node share, and reports a credential that would fail the next login.
type sharedLogin struct {
	d   *Daemon
	row *api.SecretStore
}

// Renew implements vault.Renewer.
func (l sharedLogin) Renew(ctx context.Context) (time.Duration, error) {
	store, err := l.d.shared(ctx, l.row.Name)
	if err != nil {
		return tokenCheckInterval, err
	}
	contact := contactOf(l.row, telemetry.PartToken)
	wait, err := store.Renew(ctx)
	if api.CodeOf(err) == api.CodeInvalid {
		l.d.node.Contacts.Note(ctx, contact, err)
	} else if err == nil { // there may be no session, so this proves nothing
		l.d.node.Contacts.Forget(contact)
	}
	return wait, err
}

// watchedToken records the results of renewals. It also probes the engine of a seal or pki block.
type watchedToken struct {
	client   vault.Renewer
	contacts *daemon.Contacts
	contact  daemon.Contact
}

type prober interface {
	Probe(ctx context.Context) (checked bool, err error)
}

// Renew implements vault.Renewer.
func (w watchedToken) Renew(ctx context.Context) (time.Duration, error) {
	wait, err := w.client.Renew(ctx)
	checked := true
	if engine, ok := w.client.(prober); ok && err == nil {
		checked, err = engine.Probe(ctx)
	}
	if err != nil {
		cause := api.AsError(err)
		w.contacts.Note(ctx, w.contact, &api.Error{Code: cause.Code, Message: cause.Message, Next: cause.Next})
		return min(cmp.Or(wait, tokenRetryInterval), tokenRetryInterval), err
	}
	if checked {
		w.contacts.Note(ctx, w.contact, nil)
	}
	return min(wait, tokenCheckInterval), nil
}
