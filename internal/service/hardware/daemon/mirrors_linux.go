package daemon

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/debvisor/debvisor/fsm"
)

const mirrorWait = 30 * time.Second // for the second disk

// startMirrors starts the mirror of a pool that lacks a disk. systemd does not, if the initramfs has begun to assemble the array.
func (d *Daemon) startMirrors(ctx context.Context) error {
	var waiting map[string]bool
	for {
		inactive := map[string]bool{}
		for _, array := range d.inactiveMirrors() {
			inactive[array] = true
			if !waiting[array] {
				continue
			}
			// In the agent's sandbox, mdadm --run reports success and does nothing.
			err := os.WriteFile(filepath.Join("/sys/block", array, "md/array_state"), []byte("read-auto"), 0)
			d.node.Logger.Warn("starting the mirror of a pool without its second disk", "array", array, "error", err)
		}
		waiting = inactive
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(mirrorWait):
		}
	}
}

// inactiveMirrors finds only arrays that a setup has created: their partitions are named by the ID of the pool.
func (d *Daemon) inactiveMirrors() (arrays []string) {
	members, _ := filepath.Glob("/sys/block/md*/md/dev-*") // the pattern is valid
	for _, member := range members {
		md := filepath.Dir(member)
		state, _ := os.ReadFile(filepath.Join(md, "array_state")) // an array may vanish at any time
		if strings.TrimSpace(string(state)) != "inactive" {
			continue
		}
		partition, _ := os.ReadFile(filepath.Join(member, "block/uevent"))
		for pool := range fsm.Pools.All(d.node.Cluster.State().Read()) {
			if pool.On(d.node.Name) && strings.Contains(string(partition), "PARTNAME="+pool.ID+"\n") {
				arrays = append(arrays, filepath.Base(filepath.Dir(md)))
			}
		}
	}
	return arrays
}
