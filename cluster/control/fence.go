package control

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Limits of having storage shut lost hosts out.
const (
	fencePause = 50 * time.Millisecond // at least, between two looks
	fenceAgain = 5 * time.Second       // after a task that failed, before the next one
	fenceIdle  = time.Minute
)

// runFences sees to it that VMs which their storage guards go on elsewhere: a node that
// sees the storage has it shut the former host out, by a task, and what it reports is
// recorded with the instance.
func (c *Control) runFences(ctx context.Context) error {
	for {
		advanced := c.cluster.State().Advanced()
		next, accepted := c.fenceLost(ctx)
		if !waitForNews(ctx, accepted, next, advanced) || !wait(ctx, fencePause, nil) {
			return nil
		}
	}
}

// fenceLost does the next step for every VM that waits, and returns when to look again
// although nothing changes, and whether all was accepted.
func (c *Control) fenceLost(ctx context.Context) (next time.Duration, accepted bool) {
	view := c.cluster.State().Read()
	next, accepted = fenceIdle, true
	for i := range fsm.Instances.Ordered(view, "unfenced") {
		vm := fsm.VMs.Get(view, i.VM)
		if vm == nil || vm.ID != i.Name {
			continue // it was deleted
		}
		e := c.nextFence(view, vm, i)
		if e == nil {
			next = min(next, fenceAgain)
			continue
		}
		if _, err := c.propose(ctx, *e); err != nil && ctx.Err() == nil {
			c.log.Warn("VM is still waiting for its previous host to be fenced from storage", "vm", i.VM, "op", e.Op, "error", err)
			accepted = false
		}
	}
	return next, accepted
}

// nextFence is what follows for one VM: a task, or the record that it was done; nil:
// nothing yet.
func (c *Control) nextFence(view *fsm.View, vm *api.VM, i *api.Instance) *fsm.Entry {
	r := i.Recovery
	last, after := fenceTask(view, i), uint64(0)
	switch {
	case last != nil && last.State == api.TaskDone:
		e := fsm.FenceInstance.Entry(fsm.InstanceFence{VM: i.Name, Gen: i.Gen, From: r.From, FromEpoch: r.FromEpoch})
		return &e
	case last != nil && (!last.Ended() || c.now(view).Sub(last.EndedAt) < fenceAgain):
		return nil
	}
	args, err := json.Marshal(api.FenceArgs{Gen: i.Gen, From: r.From, FromEpoch: r.FromEpoch})
	if err != nil {
		return nil
	}
	if last != nil {
		after = last.Created
	}
	e := fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: fenceName(vm.ID, i.Gen, after), Verb: api.TaskFence, Kind: api.KindVM, Object: i.VM, Args: args})
	return &e
}

// fenceName names a task by the one before it and not by how many there were, for the oldest
// are trimmed. Both numbers may be as high as the log is long, and a name has little room.
func fenceName(vm string, gen, after uint64) string {
	return fmt.Sprintf("fence-%s-%s-%s", vm, strconv.FormatUint(gen, 36), strconv.FormatUint(after, 36))
}

// fenceTask is the last task that has the former host of a VM shut out; nil: there is none.
func fenceTask(view *fsm.View, i *api.Instance) (last *api.Task) {
	for t := range fsm.Tasks.By(view, "object", api.KindVM+"/"+i.VM) {
		var args api.FenceArgs
		if t.Verb != api.TaskFence || json.Unmarshal(t.Args, &args) != nil || !args.Awaited(i) {
			continue
		}
		if last == nil || t.Created > last.Created {
			last = t
		}
	}
	return last
}

// routeFence sends the task to a node that can shut hosts out of all storage that the guest
// had open, and has time; after a failure to the next one. Each VM begins with another one:
// those of a lost host are many. A disk that shuts out whole hosts is asked by one node for each of
// them, which knows whether what the host had under way has ended: by the host itself if that is back,
// for then nothing has to be taken from it once its guest is gone.
func routeFence(s *survey, task *api.Task) route {
	view := s.view
	vm := fsm.VMs.Get(view, task.Object)
	if vm == nil {
		return route{end: api.TaskFailed, err: gone(task)}
	}
	var args api.FenceArgs
	i := fsm.Instances.Get(view, vm.ID)
	if json.Unmarshal(task.Args, &args) != nil || !args.Awaited(i) {
		return route{end: api.TaskCancelled, err: api.Errorf(api.CodeConflict, "is no longer waiting for fencing").On(api.KindVM, task.Object)}
	}
	var able []*api.Node
	for n := range fsm.Nodes.All(view) {
		if n.AcceptsWork() && !n.Witness && fencesGuest(n, i) {
			able = append(able, n)
		}
	}
	whole := slices.ContainsFunc(i.Holders, func(h api.StorageHolder) bool {
		pool := fsm.Pools.Get(view, h.Pool)
		return pool != nil && pool.Device != ""
	})
	by := vm.ID
	if whole {
		by = args.From
	}
	// Whoever comes or goes leaves the order of the others as it is.
	rank := func(n *api.Node) uint32 {
		if whole && n.Name == args.From {
			return 0
		}
		return crc32.ChecksumIEEE([]byte(n.Name + "/" + by))
	}
	slices.SortFunc(able, func(a, b *api.Node) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), strings.Compare(a.Name, b.Name))
	})
	for k := range able {
		if n := able[(task.Attempt+k)%len(able)]; s.busy[n.Name] < s.limit {
			return route{node: n.Name, epoch: n.Epoch}
		}
		if whole {
			break
		}
	}
	return route{wait: true}
}

// fencesGuest reports whether the node can shut out everybody who the guest was. A disk that
// was added since is not open.
func fencesGuest(n *api.Node, i *api.Instance) bool {
	return !slices.ContainsFunc(i.Holders, func(h api.StorageHolder) bool {
		return !slices.ContainsFunc(n.Pools, func(p api.PoolStatus) bool { return p.Pool == h.Pool && p.Fences })
	})
}

// unfencedText says what a VM waits for whose storage has yet to shut its former host out;
// empty: it does not.
func unfencedText(view *fsm.View, i *api.Instance) string {
	if i.Recovery == nil || !i.Recovery.Unfenced {
		return ""
	}
	text := fmt.Sprintf("waiting for its previous host %s to be fenced from storage", i.Recovery.From)
	last := fenceTask(view, i)
	switch {
	case last == nil:
		return text
	case last.Error != nil:
		return text + ": " + last.Error.Message
	case last.State == api.TaskPending:
		if pool := unreached(view, i); pool != "" {
			return fmt.Sprintf("%s: no reachable node can fence hosts from pool %s; if the host is powered off, run: debvisor node confirm-off %s",
				text, pool, i.Recovery.From)
		}
		return text + ": the nodes that can fence it are busy"
	}
	return text
}

// unreached is a pool out of which no live node can shut the guest's former host; empty: there
// is none.
func unreached(view *fsm.View, i *api.Instance) string {
	able := map[string]bool{}
	for n := range fsm.Nodes.All(view) {
		for _, p := range n.Pools {
			able[p.Pool] = able[p.Pool] || p.Fences && n.Lease == api.NodeLive && !n.Witness
		}
	}
	for _, h := range i.Holders {
		if !able[h.Pool] {
			return h.Pool
		}
	}
	return ""
}
