package libvirt

import (
	"context"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/plugins"
)

// HighestWrite is the offset in a SAN volume up to which the guest's QEMU has written since it opened the volume. It asks for the
// device's own node, which is also there while a backup or a move has put a filter above the disk.
func (h *Hypervisor) HighestWrite(ctx context.Context, id string, disk plugins.Source) (int64, error) {
	c, err := h.connect(ctx)
	if err != nil {
		return 0, err
	}
	f, err := h.look(ctx, c, id)
	if err != nil {
		return 0, err
	}
	if f == nil || !f.executing() {
		return 0, plugins.MissingDisk(id)
	}
	m, err := h.monitor(ctx, f)
	if err != nil {
		return 0, err
	}
	defer m.close()
	defer func() { // libvirt logs an error for each connection that just ends
		_ = m.conn.call(ctx, func(l *libvirt.Libvirt) error { return l.ConnectClose() })
	}()
	var nodes []block
	if err := m.ask(ctx, "query-named-block-nodes", object{"flat": true}, &nodes); err != nil {
		return 0, err
	}
	var all []struct {
		Node  string `json:"node-name"`
		Stats struct {
			Highest int64 `json:"wr_highest_offset"`
		} `json:"stats"`
	}
	if err := m.ask(ctx, "query-blockstats", object{"query-nodes": true}, &all); err != nil {
		return 0, err
	}
	for _, node := range nodes {
		for _, one := range all {
			if node.Driver == "host_device" && node.File == disk.Path && one.Node == node.Name {
				return one.Stats.Highest, nil
			}
		}
	}
	return 0, plugins.MissingDisk(id)
}
