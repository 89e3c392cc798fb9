package agent

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// scratchDir is the directory of the roomiest local pool that may hold a VM's old blocks during a capture; empty: there is none.
func scratchDir(a *Agent, view *fsm.View, disks []api.BackupDisk) string {
	status := scratchPool(view, fsm.Nodes.Get(view, a.config.Name), disks)
	if status == nil {
		return ""
	}
	_, spec, err := poolToRead(a, view, status.Pool)
	if err != nil {
		return ""
	}
	return spec.Path
}

// scratchPool omits the pools that are less encrypted than a disk or the data directory, unless the disks are there anyway.
func scratchPool(view *fsm.View, node *api.Node, disks []api.BackupDisk) (best *api.PoolStatus) {
	if node == nil {
		return nil
	}
	required := []string{cmp.Or(node.Encryption.DataDirectory, api.EncryptionUnknown)}
	for _, d := range disks {
		if pool := fsm.Pools.Get(view, d.Pool); pool != nil && pool.Encryption(node.Pools...) != api.EncryptionUnknown {
			required = append(required, pool.Encryption(node.Pools...))
		}
	}
	for _, status := range node.Pools {
		pool := fsm.Pools.Get(view, status.Pool)
		if pool == nil || !pool.Files() || pool.SeenByAll() || status.Reason != "" {
			continue
		}
		weaker := slices.ContainsFunc(required, func(state string) bool { return api.WeakestEncryption(state, status.Encryption) != state })
		if weaker && slices.ContainsFunc(disks, func(d api.BackupDisk) bool { return d.Pool != pool.Name }) {
			continue
		}
		if best == nil || status.FreeBytes > best.FreeBytes {
			best = &status
		}
	}
	return best
}
