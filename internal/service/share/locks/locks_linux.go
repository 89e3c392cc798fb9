// Package locks deals with the file locks that shared storage keeps for a failed host.
//
// Each node reports how its shared pools are mounted. Before a VM starts, the node looks whether another host holds its disks. If
// that host is fenced, the node may end its state on the NFS server, instead of waiting for the server's lease. A heartbeat on the
// server spares a host that still reaches it. See ADR 72.
package locks

import (
	"context"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/hung"
	"github.com/debvisor/debvisor/internal/service/share/lib/netmount"
)

const (
	answerTimeout  = 5 * time.Second // for a file system or a server
	recognizeAgain = time.Minute
)

// Config describes the node.
type Config struct {
	Node   string
	Root   fs.FS // the host's root directory
	State  func() *fsm.View
	Logger hclog.Logger
	// Supervisor reports whether the host has a supervisor, and whether that waits for the writes of killed guests.
	Supervisor func() (present, drains bool)

	RunDir           string   // in memory
	HeartbeatProgram []string // is started with two more arguments; see guardian.HeartbeatWord
}

// Engine works on the shared directory pools of one node.
type Engine struct {
	Config

	mounts   hung.Guard[netmount.Mount]
	beats    hung.Guard[bool]
	answers  hung.Guard[struct{}]
	silences hung.Guard[bool]

	requests chan revocation
	revoking sync.Map // set of the nodes and pools with an attempt

	mu         sync.Mutex             // guards below
	recognized map[string]recognition // by server and client
	probes     map[string]*probe      // by volume ID
}

// recognition is the server's last answer about this node's identifier.
type recognition struct {
	at  time.Time
	err error
}

// New returns an Engine. It does nothing until it is asked.
func New(config Config) *Engine {
	return &Engine{Config: config, recognized: map[string]recognition{}, probes: map[string]*probe{},
		requests: make(chan revocation, requestsMax)}
}

// mountOf does not touch a path below the mount point of a share, which may hang.
func (e *Engine) mountOf(ctx context.Context, path string) (netmount.Mount, error) {
	mount, err := netmount.Of(e.Root, path)
	if err != nil || mount.Shared() {
		return mount, err
	}
	return e.mounts.Do(ctx, path, answerTimeout, func() (netmount.Mount, error) {
		target, err := filepath.EvalSymlinks(path)
		if err != nil {
			return netmount.Mount{}, err
		}
		return netmount.Of(e.Root, target)
	})
}

// Inspect describes the mount that holds a path, without asking its server. It returns the zero value for a local file system.
func (e *Engine) Inspect(ctx context.Context, path string) (api.PoolMount, error) {
	mount, err := e.mountOf(ctx, path)
	return inspect(mount), err
}

func inspect(mount netmount.Mount) api.PoolMount {
	if !mount.Shared() {
		return api.PoolMount{}
	}
	return api.PoolMount{FileSystem: api.CleanText(mount.Type, api.NameLengthMax), LockTimeout: mount.LockTimeout(),
		Unsafe: api.CleanText(mount.UnsafeForPools(), api.TextLengthMax)}
}

// Describe completes Inspect for the node's report, and keeps the heartbeat running if the pool needs one.
func (e *Engine) Describe(ctx context.Context, pool *api.Pool) (api.PoolMount, error) {
	mount, err := e.mountOf(ctx, pool.Path)
	described := inspect(mount)
	if err != nil || !mount.NFS() {
		return described, err
	}
	if client := mount.Client(); api.CleanText(client, api.NFSClientLengthMax) == client {
		described.NFSClient = client
	}
	described.RevokeObstacle, err = e.obstacle(ctx, pool, mount)
	if err != nil {
		return described, err
	}
	if supervised, _ := e.Supervisor(); supervised && pool.RevokeLocks && described.RevokeObstacle == "" {
		described.Heartbeat, err = e.keepHeartbeat(ctx, pool)
	}
	return described, err
}

// obstacle says why other nodes must not revoke this node's locks on a mount. An error means that the server has not answered.
// Without revoke_locks, the server is asked nothing until a node is confirmed off.
func (e *Engine) obstacle(ctx context.Context, pool *api.Pool, mount netmount.Mount) (string, error) {
	server, err := mount.Server()
	if err != nil {
		return err.Error(), nil
	}
	if mount.UnsafeForPools() != "" {
		return "the mount is unsafe", nil
	}
	if present, drains := e.Supervisor(); present && !drains {
		return "the node's supervisor is from an earlier release; drain the node, and restart debvisor-supervisor", nil
	}
	if !pool.RevokeLocks {
		return "", nil
	}
	client := mount.Client()
	key := server.Address + " " + client
	e.mu.Lock()
	last := e.recognized[key]
	e.mu.Unlock()
	if time.Since(last.at) > recognizeAgain {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		last = recognition{at: time.Now(), err: server.Recognize(ctx, client)}
		if ctx.Err() != nil {
			return "", ctx.Err()
		}
		e.mu.Lock()
		e.recognized[key] = last
		e.mu.Unlock()
	}
	if last.err != nil {
		return api.CleanText(last.err.Error(), api.TextLengthMax), nil
	}
	return "", nil
}

// Test proves with a throw-away client that this node can end another's state on the server of a pool.
func (e *Engine) Test(ctx context.Context, pool *api.Pool) error {
	mount, err := e.mountOf(ctx, pool.Path)
	if err != nil {
		return err
	}
	server, err := mount.Server()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	return server.Test(ctx)
}
