package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control/replication"
	"github.com/debvisor/debvisor/cluster/region"
	"github.com/debvisor/debvisor/cluster/tunnel"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins/backupstore"
)

const (
	tunnelRecovery  = "recovery"   // the leader's previews; argument: none, then a line with recoveryQuestion
	tunnelGuestPort = "guest-port" // connects to a guest of this node; argument: portRequest

	recoveryBytesMax = 4 << 20
)

func (n *node) replicationService() service {
	s := replication.New(replication.Config{State: n.server.State(), Call: n.regions.Call, Place: placer{}.Begin, Barrier: n.catchUp,
		StoreDir: filepath.Join(n.config.DataDir, "recovery-points"), CacheDir: filepath.Join(n.config.DataDir, "backup-cache"),
		OpenStore: n.openStoreForPeer, Secret: n.server.LeaderSecret, Probe: n.probeGuest, Screenshot: consoles{n}.Screenshot,
		Send: n.sendWebhook,
		Seal: func(ctx context.Context, key string, value []byte) (fsm.SecretStore, error) {
			return secretDesk{n}.Seal(ctx, key, rand.Text(), value)
		}})
	n.replication.Store(s)
	n.regions.Handle(replication.ServiceClaims, false, answerPeer(s.Exchange))
	n.regions.Handle(replication.ServiceExpect, false, answerPeer(s.Expect))
	n.regions.Handle(replication.ServiceAccept, false, answerPeer(s.Accept))
	n.regions.Handle(replication.ServiceFit, false, answerPeer(s.Fit))
	n.regions.Handle(replication.ServiceReady, false, answerPeer(s.Ready))
	n.regions.Handle(replication.ServiceKeys, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		keys, err := s.Keys(ctx, from.Region, from.Plan)
		return keys, nil, err
	})
	n.regions.Handle(replication.ServiceStore, true, func(ctx context.Context, from region.Peer, _ json.RawMessage) (any, stream, error) {
		serve, err := s.Store(ctx, from.Region, from.Plan)
		return nil, serve, err
	})
	return service{leader: s.Control()}
}

type stream = func(context.Context, net.Conn)

func answerPeer[In, Out any](answer func(context.Context, *api.Region, In) (Out, error)) region.Handler {
	return func(ctx context.Context, from region.Peer, argument json.RawMessage) (any, stream, error) {
		var in In
		if err := cmp.Or(json.Unmarshal(argument, &in), replication.Storable(&in)); err != nil {
			return nil, nil, api.Invalid("argument", "cannot be parsed: %v", err)
		}
		out, err := answer(ctx, from.Region, in)
		return out, nil, err
	}
}

// catchUp returns once this node has applied everything that was committed before.
func (n *node) catchUp(ctx context.Context) error {
	index, err := n.server.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return n.server.State().Wait(ctx, index)
}

func (n *node) openStoreForPeer(ctx context.Context, name, tenant string) (backupstore.Backend, api.BackupKeyring, error) {
	view := n.server.State().Read()
	grant, err := n.server.LeaderGrant(view, name, tenant)
	if err != nil {
		return nil, grant.Keys, err
	}
	backend, err := n.connectBackupStore(ctx, fsm.BackupStores.Get(view, name), fsm.BackupStoreStates.Get(view, name), grant.Credential)
	return backend, grant.Keys, err
}

// connectPeerStore reaches the store in which a target expects a plan's next point.
func (n *node) connectPeerStore(ctx context.Context, target, plan string) (backupstore.Config, error) {
	var k replication.StoreKeys
	caller := n.regions.ForPlan(plan)
	err := caller.Call(ctx, target, replication.ServiceKeys, nil, &k)
	if err == nil && !api.IsUUID(k.StoreID) {
		err = api.Invalid("store_id", "is not a UUID")
	}
	return backupstore.Config{StoreID: k.StoreID, Epoch: k.Epoch, Level: k.Level, Keys: k.Keys,
		Backend: backupstore.Remote(func(ctx context.Context) (net.Conn, error) {
			return caller.Dial(ctx, target, replication.ServiceStore, nil)
		})}, err
}

type portRequest struct {
	VM   string `json:"vm"` // ID
	Port int    `json:"port"`
}

func (n *node) probeGuest(ctx context.Context, vm *api.VM, i *api.Instance, port int) error {
	if port == 0 {
		_, err := guestAgents{n}.Ask(ctx, vm, i, api.GuestRequest{})
		return err
	}
	if i.Owner == n.server.Self().Name {
		return n.connectToGuest(ctx, portRequest{vm.ID, port})
	}
	return n.tunnels.Ask(ctx, i.Owner, tunnelGuestPort, portRequest{vm.ID, port}, 16, new(bool))
}

func (n *node) serveGuestPort(ctx context.Context, peerID string, argument json.RawMessage) (stream, error) {
	var in portRequest
	if json.Unmarshal(argument, &in) != nil || !n.server.Member(peerID).Voter {
		return nil, api.Invalid("argument", "is not a voter's request for a guest's port")
	}
	return n.reply(true), n.connectToGuest(ctx, in)
}

// connectToGuest opens and closes a connection to an address that the VM's interfaces have, or else that its guest reports.
func (n *node) connectToGuest(ctx context.Context, in portRequest) error {
	view := n.server.State().Read()
	var addresses []string
	for vm := range fsm.VMs.By(view, "id_of", in.VM) {
		for _, nic := range vm.NICs {
			addresses = append(addresses, nic.Addresses...)
		}
	}
	if i := fsm.Instances.Get(view, in.VM); len(addresses) == 0 && i != nil {
		addresses = i.Addresses
	}
	at := slices.IndexFunc(addresses, func(text string) bool {
		ip, err := netip.ParseAddr(text)
		return err == nil && ip.IsGlobalUnicast()
	})
	if at < 0 {
		return api.Errorf(api.CodeUnavailable, "the guest has no known address")
	}
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(addresses[at], strconv.Itoa(in.Port)))
	if err != nil {
		return api.Errorf(api.CodeUnavailable, "the guest does not accept connections on port %d", in.Port)
	}
	return conn.Close()
}

// recoveryDesk answers the API's questions about failovers. The leader computes them, because it talks to the peers.
type recoveryDesk struct{ n *node }

type recoveryQuestion struct {
	Key  string            `json:"key,omitzero"`
	Args api.FailoverArgs  `json:"args,omitzero"`
	Plan *api.RecoveryPlan `json:"plan,omitzero"`
}

type recoveryAnswer struct {
	Preview *api.FailoverPreview  `json:"preview,omitzero"`
	Checks  []api.FailoverPreview `json:"checks,omitzero"`
	Error   *api.Error            `json:"error,omitzero"`
}

// Preview says what a failover would do.
func (d recoveryDesk) Preview(ctx context.Context, key string, args api.FailoverArgs) (*api.FailoverPreview, error) {
	out, err := d.ask(ctx, recoveryQuestion{Key: key, Args: args})
	return out.Preview, err
}

// Check asks the targets of a plan whether its VMs could start there.
func (d recoveryDesk) Check(ctx context.Context, plan *api.RecoveryPlan) ([]api.FailoverPreview, error) {
	out, err := d.ask(ctx, recoveryQuestion{Plan: plan})
	return out.Checks, err
}

func (d recoveryDesk) ask(ctx context.Context, q recoveryQuestion) (out recoveryAnswer, _ error) {
	leader, known := d.n.server.Leader()
	switch {
	case !known:
		return out, api.Errorf(api.CodeNoLeader, "the cluster has no leader").Do("retry shortly")
	case leader.Name == d.n.server.Self().Name:
		out = d.answer(ctx, q)
	default:
		conn, err := d.n.tunnels.Dial(ctx, leader.Name, tunnelRecovery, nil)
		if err != nil {
			return out, err
		}
		defer func() { _ = conn.Close() }() // the answer was read
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		if err := cmp.Or(json.NewEncoder(conn).Encode(q), json.NewDecoder(io.LimitReader(conn, recoveryBytesMax)).Decode(&out)); err != nil {
			return out, api.Errorf(api.CodeUnavailable, "the leader did not answer: %v", err).Do("retry")
		}
	}
	if out.Error != nil {
		return out, out.Error
	}
	return out, nil
}

func (d recoveryDesk) answer(ctx context.Context, q recoveryQuestion) (out recoveryAnswer) {
	var err error
	switch s := d.n.replication.Load(); {
	case s == nil:
		err = api.Errorf(api.CodeUnavailable, "the leader is still starting").Do("retry shortly")
	case q.Plan != nil:
		out.Checks, err = s.Check(ctx, q.Plan)
	default:
		out.Preview, err = s.Preview(ctx, q.Key, q.Args)
	}
	out.Error = api.AsError(err)
	return out
}

func (n *node) serveRecovery(context.Context, string, json.RawMessage) (stream, error) {
	return func(ctx context.Context, conn net.Conn) {
		var q recoveryQuestion
		_ = conn.SetReadDeadline(time.Now().Add(tunnel.OpenWait))
		if json.NewDecoder(io.LimitReader(conn, recoveryBytesMax)).Decode(&q) == nil {
			_ = json.NewEncoder(conn).Encode(recoveryDesk{n}.answer(ctx, q)) // the other node reports a missing answer
		}
	}, nil
}
