package cli

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// latePause is between two tries to delete a pool whose volumes are being removed.
const latePause = 500 * time.Millisecond

// postpone takes the deletions of pools out of a change that deletes VMs or volumes as
// well: nodes remove the volumes first, and need the pool for it.
func (p *proposal) postpone() {
	waits := slices.ContainsFunc(p.Differences, func(d spec.Difference) bool {
		return d.Action == spec.Delete && (d.Kind == api.KindVM || d.Kind == api.KindVolume)
	})
	if !waits {
		return
	}
	const deletes = api.KindPool + ".delete"
	p.late.Revisions = map[string]uint64{}
	for _, d := range p.Differences {
		if key := d.Kind + "/" + d.Key; d.Action == spec.Delete && d.Kind == api.KindPool {
			p.late.Revisions[key] = p.apply.Revisions[key]
			delete(p.apply.Revisions, key)
		}
	}
	for _, o := range p.apply.Operations {
		if o.Op == deletes {
			p.late.Operations = append(p.late.Operations, o)
		}
	}
	p.apply.Operations = slices.DeleteFunc(p.apply.Operations, func(o api.Operation) bool { return o.Op == deletes })
}

// applyLate carries out what was postponed, as soon as the nodes are ready for it.
func (a *app) applyLate(ctx context.Context, c *client.Client, late *api.Apply) error {
	if len(late.Operations) == 0 {
		return nil
	}
	p := a.progress()
	defer p.end()
	for {
		_, err := c.Apply(ctx, late)
		if api.CodeOf(err) != api.CodeConflict {
			return err
		}
		if empties, listed := emptyPools(ctx, c, late); !empties || listed != nil {
			return err
		}
		p.step("waiting for volumes to be removed before deleting their pools")
		select {
		case <-time.After(latePause):
		case <-ctx.Done():
			return err
		}
	}
}

// leaveLate says what a command that does not wait leaves undone.
func (a *app) leaveLate(late *api.Apply) {
	if n := len(late.Operations); n > 0 {
		a.say(0, fmt.Sprintf("%d pools still contain volumes; run this command again to delete them once the volumes are removed", n))
	}
	late.Operations = nil
}

// emptyPools reports whether the pools that are to go are as they were planned, and hold
// no volume any more: only files of former ones are left.
func emptyPools(ctx context.Context, c *client.Client, late *api.Apply) (bool, error) {
	pools, err := client.Resource[api.Pool](c, api.KindPool).All(ctx, client.ListOptions{})
	if err != nil {
		return false, err
	}
	same := 0
	for _, p := range pools.Items {
		if revision, goes := late.Revisions[api.KindPool+"/"+p.Name]; goes && revision == p.Modified {
			same++
		}
	}
	volumes, err := client.Resource[api.Volume](c, api.KindVolume).All(ctx, client.ListOptions{All: true})
	if err != nil {
		return false, err
	}
	return same == len(late.Operations) && !slices.ContainsFunc(volumes.Items, func(v api.Volume) bool {
		_, goes := late.Revisions[api.KindPool+"/"+v.Pool]
		return goes
	}), nil
}
