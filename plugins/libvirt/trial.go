package libvirt

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/digitalocean/go-libvirt"
	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
)

const (
	trialCallTimeout = 10 * time.Minute // for libvirt to start or destroy the test VM on a busy host
	trialRunTimeout  = 2 * time.Minute  // for its vCPU to make progress
)

// errUndecided marks a failure that says nothing about KVM.
var errUndecided = errors.New("the KVM test did not finish")

// runTrial runs a test VM, because /dev/kvm can exist and be unusable. It has a connection of its own: a slow start then
// disturbs no other call, and libvirt destroys the VM when that connection closes.
func (h *Hypervisor) runTrial(ctx context.Context, a *acceleration) error {
	c, err := dial(ctx, h.config.Socket)
	if err != nil {
		return fmt.Errorf("%w: %w", errUndecided, err)
	}
	defer c.close()
	c.patience = trialCallTimeout
	// With a fixed ID, libvirt refuses a second test VM, even after a restart of the agent.
	id := uuid.NewSHA1(uuid.NameSpaceURL, []byte(h.config.ClusterID+h.config.StateDir))
	if err := destroyTestVM(ctx, c, id); err != nil {
		return fmt.Errorf("%w: remove the previous test VM: %w", errUndecided, err)
	}
	err = runTestVM(ctx, c, a, id)
	if err != nil && (!c.alive() || api.CodeOf(err) == api.CodeNotFound) {
		return fmt.Errorf("%w: %w", errUndecided, err)
	}
	if err := destroyTestVM(ctx, c, id); err != nil {
		h.config.Logger.Debug("the KVM test VM ends with its connection", "error", err)
	}
	if err != nil {
		return fmt.Errorf("cannot start a KVM test VM: %w", err)
	}
	return nil
}

func destroyTestVM(ctx context.Context, c *conn, id uuid.UUID) error {
	err := c.call(ctx, func(l *libvirt.Libvirt) error {
		domain, err := l.DomainLookupByUUID(libvirt.UUID(id))
		if err != nil {
			return err
		}
		return l.DomainDestroyFlags(domain, 0)
	})
	if api.CodeOf(err) == api.CodeNotFound {
		return nil
	}
	return err
}

// runTestVM starts a transient guest without disks, and waits until its vCPU has done something.
func runTestVM(ctx context.Context, c *conn, a *acceleration, id uuid.UUID) error {
	const (
		memoryKiB = 32 << 10
		every     = 50 * time.Millisecond
		cpuNeeded = uint64(20 * time.Millisecond)
	)
	d := &domainXML{
		Type: a.virtType, Name: "debvisor-probe-" + id.String(), UUID: id.String(),
		Memory: memoryXML{Unit: "KiB", Value: memoryKiB}, VCPU: vcpuXML{Value: 1},
		OS: osXML{Type: osTypeXML{Arch: a.arch, Machine: "q35", Value: "hvm"}}, OnCrash: "destroy",
		Devices: devicesXML{Emulator: a.emulator},
	}
	text, err := d.encode()
	if err != nil {
		return err
	}
	var domain libvirt.Domain
	err = c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		domain, err = l.DomainCreateXML(text, libvirt.DomainStartAutodestroy)
		return err
	})
	if err != nil {
		return err
	}
	timeout := time.After(trialRunTimeout)
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		var vcpus []libvirt.VcpuInfo
		var state int32
		err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
			if state, _, err = l.DomainGetState(domain, 0); err != nil {
				return err
			}
			vcpus, _, err = l.DomainGetVcpus(domain, 1, 0)
			return err
		})
		if err != nil {
			return err
		}
		if libvirt.DomainState(state) != libvirt.DomainRunning {
			return fmt.Errorf("it stopped with state %d", state)
		}
		if len(vcpus) > 0 && vcpus[0].CPUTime >= cpuNeeded {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-timeout:
			return fmt.Errorf("its vCPU made no progress in %v", trialRunTimeout)
		case <-tick.C:
		}
	}
}
