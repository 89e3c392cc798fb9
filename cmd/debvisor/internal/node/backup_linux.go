package node

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"

	"github.com/debvisor/debvisor/agent/backup"
	"github.com/debvisor/debvisor/api"
	scheduler "github.com/debvisor/debvisor/cluster/control/backup"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/backupstore"
	"github.com/debvisor/debvisor/plugins/outbound"
)

// tunnelBackupStore serves a directory store to a node that lacks the directory; argument: the store's name.
const tunnelBackupStore = "backup-store"

func (n *node) backupService() service {
	return service{
		leader: scheduler.New(scheduler.Config{State: n.server.State(), PingGuest: func(ctx context.Context, vm *api.VM, i *api.Instance) error {
			_, err := guestAgents{n}.Ask(ctx, vm, i, api.GuestRequest{})
			return err
		}}),
		agent: backup.New(backup.Config{CacheDir: filepath.Join(n.config.DataDir, "backup-cache"), Grant: n.server.BackupGrant,
			Connect: n.connectBackupStore, BackUpCluster: n.server.Backup, Peer: n.connectPeerStore,
			VMSecret: func(ctx context.Context, vmID, name string) ([]byte, error) {
				out, err := n.server.VMSecret(ctx, vmID, name)
				if err != nil {
					return nil, err
				}
				return out.Value, nil
			},
			Seal: func(ctx context.Context, key string, value []byte) (fsm.Sealed, error) {
				out, err := secretDesk{n}.Seal(ctx, key, rand.Text(), value)
				return fsm.Sealed{Ciphertext: out.Ciphertext, DataKey: out.DataKey, KeyID: out.KeyID}, err
			}}),
	}
}

func (n *node) connectBackupStore(ctx context.Context, store *api.BackupStore, state *api.BackupStoreState, credential string) (
	backupstore.Backend, error) {
	var client *http.Client
	if !store.Directory() {
		config, err := n.outboundConfig()
		if err != nil {
			return nil, err
		}
		config.AllowHTTP = true // only an admin can name an s3+http URL, and the data is encrypted
		client = outbound.New(config)
	}
	local, err := backupstore.Connect(backupstore.Location{URL: store.URL, Region: store.Region, Credential: credential, Client: client})
	if err != nil || !store.Directory() || state.Node == "" || state.Node == n.server.Self().Name {
		return local, err
	}
	if info, err := backupstore.Stat(ctx, local); err == nil && info.ID == state.StoreID {
		return local, nil
	}
	return backupstore.Remote(func(ctx context.Context) (net.Conn, error) {
		return n.tunnels.Dial(ctx, state.Node, tunnelBackupStore, store.Name)
	}), nil
}

// serveBackupStore serves nodes that have work in the store, and voters, which read files from backups. Only its maintenance may delete.
func (n *node) serveBackupStore(_ context.Context, peerID string, argument json.RawMessage) (func(context.Context, net.Conn), error) {
	var name string
	if json.Unmarshal(argument, &name) != nil {
		return nil, api.Invalid("argument", "is not the name of a backup store")
	}
	store := fsm.BackupStores.Get(n.server.State().Read(), name)
	if store == nil || !store.Directory() {
		return nil, api.Errorf(api.CodeNotFound, "is not a directory of this node").On(api.KindBackupStore, name)
	}
	directory, err := backupstore.Connect(backupstore.Location{URL: store.URL})
	if err != nil {
		return nil, err
	}
	peer := n.server.Member(peerID).Name
	allowed := func(deletes bool) bool {
		uses, maintenance := fsm.BackupAccess(n.server.State().Read(), peer, name, "")
		return (uses || n.votes(peer)) && (!deletes || maintenance != nil)
	}
	return func(ctx context.Context, conn net.Conn) {
		backupstore.Serve(ctx, conn, directory, func(ctx context.Context, deletes bool) error {
			if !allowed(deletes) { // this node may be behind
				if index, err := n.server.ReadIndex(ctx); err != nil || n.server.State().Wait(ctx, index) != nil || !allowed(deletes) {
					return api.Errorf(api.CodeUnavailable, "node %s has no work that needs this access", peer).On(api.KindBackupStore, name)
				}
			}
			return nil
		})
	}, nil
}
