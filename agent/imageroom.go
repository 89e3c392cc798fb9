package agent

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// What images leave free in a pool on the system disk. Those of tenants stop before that disk counts as full, at 90 %.
const (
	imageReserveShare = 8           // 1/N of the disk
	imageReserveOwn   = 2 * api.GiB // at most, for the default tenant
)

// imagePool is pool for storing an image of a tenant. On the system disk, its reserve includes the room of the log.
func (a *Agent) imagePool(view *fsm.View, name, tenant string) (plugins.Storage, plugins.PoolSpec, error) {
	storage, spec, err := a.pool(view, name)
	node := fsm.Nodes.Get(view, a.config.Name)
	if err != nil || node == nil || !fsm.OnSystemDisk(fsm.Pools.Get(view, name)) {
		return storage, spec, err
	}
	for _, status := range node.Pools {
		reserve := status.TotalBytes / imageReserveShare
		if tenant == api.DefaultTenant {
			reserve = min(reserve, imageReserveOwn)
		}
		if status.Pool == name {
			spec.ReserveBytes = max(spec.ReserveBytes, reserve)
		}
	}
	return storage, spec, nil
}

// boundedStage checks the tenant's quota and the pool's reserve while an image arrives, because its size may be unknown.
type boundedStage struct {
	plugins.Stage
	room    int64
	refusal *api.Error // of more than room
}

// Reserve implements plugins.Stage.
func (s boundedStage) Reserve(sizeBytes int64) error {
	if sizeBytes > s.room {
		return s.refusal
	}
	return s.Stage.Reserve(sizeBytes)
}

// Write implements plugins.Stage. What has arrived of a file that does not fit is discarded.
func (s boundedStage) Write(b []byte) (int, error) {
	if err := s.Reserve(s.Offset() + int64(len(b))); err != nil {
		_ = s.Reset("") // otherwise it is removed within a day
		return 0, err
	}
	return s.Stage.Write(b)
}
