//go:build e2e

package agent_test

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/plugins"
)

// busyHypervisor returns listings that are out of date.
type busyHypervisor struct {
	plugins.Hypervisor
	starts *atomic.Int64
}

func (b busyHypervisor) Domains(ctx context.Context) ([]plugins.Domain, error) {
	listed, err := b.Hypervisor.Domains(ctx)
	<-time.After(600 * time.Millisecond)
	return listed, err
}

func (b busyHypervisor) Start(ctx context.Context, spec plugins.DomainSpec) error {
	<-time.After(time.Duration(b.starts.Add(1)%8) * 400 * time.Millisecond)
	return b.Hypervisor.Start(ctx, spec)
}

func TestAGuestThatStartsDuringAListingIsNotTakenForGone(t *testing.T) {
	t.Parallel()
	const vms = 16
	var starts atomic.Int64
	s := supervisedOne(t)
	configure := s.change
	s.change = func(c *agent.Config) {
		configure(c)
		c.Hypervisor = busyHypervisor{c.Hypervisor, &starts}
	}
	s.start()
	var running sync.WaitGroup
	for n := range vms {
		running.Go(func() { s.writes(s.run(leased(fmt.Sprint("vm", n)))) })
	}
	running.Wait()
	if starts.Load() != vms {
		t.Errorf("%d VMs were started %d times", vms, starts.Load())
	}
}
