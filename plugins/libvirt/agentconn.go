package libvirt

import (
	"cmp"
	"context"
	"time"

	"github.com/digitalocean/go-libvirt"
)

// Timeouts of calls to guest agents. By default, libvirt waits for an agent forever.
const (
	agentResponseTimeout  = 15 * time.Second // for the response to one command
	freezeResponseTimeout = time.Minute      // the same for freeze and thaw, which wait for the guest's disks

	// agentCallTimeout replaces callTimeout. It exceeds libvirt's own waits: 30 seconds for an
	// agent that is busy, 10 to synchronize with it, and a minute for a freeze or a shutdown.
	agentCallTimeout = 2 * time.Minute
)

// callAgent runs fn, which makes one libvirt call that needs the agent of the guest. The call
// uses a connection of its own, and each guest gets one call at a time, so an agent that hangs
// occupies only one of that connection's callsMax slots. Like conn.call, it returns early when ctx ends.
func (h *Hypervisor) callAgent(ctx context.Context, f *found, timeout time.Duration, fn func(*libvirt.Libvirt) error) error {
	c, err := h.connectShared(ctx, &h.agentConn)
	if err != nil {
		return err
	}
	release, err := h.agentLocks.take(ctx, f.xml.UUID)
	if err != nil {
		return err
	}
	done := make(chan error, 1)
	go func() {
		defer release() // only after libvirt has answered, even if the caller is gone
		done <- c.call(context.WithoutCancel(ctx), func(l *libvirt.Libvirt) error {
			if err := ctx.Err(); err != nil {
				return err
			}
			// Setting it for each call also covers guests that were adopted, migrated or started by another version.
			if _, err := l.DomainAgentSetResponseTimeout(f.handle, int32(timeout/time.Second), 0); err != nil {
				return err
			}
			return fn(l)
		})
	}()
	select {
	case err := <-done:
		return cmp.Or(ctx.Err(), err)
	case <-ctx.Done():
		return ctx.Err()
	}
}
