package control

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// clocksPause is between two looks at whose clock runs wrong.
const clocksPause = 5 * time.Second

// runClocks takes hosts out of the automatic failover whose clocks run faster or slower
// than its times allow for: what such a host runs under a lease could go on for longer
// than the leader waits. That is for what starts there from then on; what runs there is
// waited for as much longer as the clock is slow.
func (c *Control) runClocks(ctx context.Context) error {
	for wait(ctx, clocksPause, nil) {
		view := c.cluster.State().Read()
		wrong := c.stamps.wrongClocks(c.self)
		for _, name := range slices.Sorted(maps.Keys(wrong)) {
			n := fsm.Nodes.Get(view, name)
			if n == nil || n.Lease != api.NodeLive || n.Guard(api.HALease) == "" {
				continue
			}
			out, err := c.propose(ctx, fsm.DemoteNode.Entry(fsm.NodeDemote{Node: name, Epoch: n.Epoch, Reason: wrongClock(wrong[name])}))
			switch {
			case err == nil:
				c.log.Error("node clock is drifting; VMs with lease-based HA that start on it from now on will not fail over automatically", "node",
					name, "fast", wrong[name])
			case !refused(out, err) && ctx.Err() == nil:
				c.log.Warn("cannot exclude node from failover", "node", name, "error", err)
			}
		}
	}
	return nil
}

// wrongClock says it for people. fast is the part by which the clock runs fast.
func wrongClock(fast float64) string {
	how := "fast"
	if fast < 0 {
		how = "slow"
	}
	return fmt.Sprintf("its clock runs %.0f%% %s; drain the node, fix the clock, and reboot the host", 100*math.Abs(fast), how)
}
