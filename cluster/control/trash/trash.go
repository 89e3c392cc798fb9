// Package trash is the leader's loop that purges deleted VMs and volumes when they expire.
package trash

import (
	"context"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
)

const interval = 5 * time.Second

// New returns the service.
func New() control.Service {
	return control.Service{Run: func(ctx context.Context, l control.Leader) error {
		for l.Wait(ctx, interval, nil) {
			err := expire(ctx, l)
			if err != nil && ctx.Err() == nil {
				l.Log().Warn("cannot purge expired trash", "error", err)
			}
		}
		return nil
	}}
}

func expire(ctx context.Context, l control.Leader) error {
	if err := keepImportedSecrets(ctx, l, l.State().Read()); err != nil {
		return err
	}
	view := l.State().Read()
	keys := Due(view, l.Now(view), api.TrashItemsMax)
	if len(keys) == 0 {
		return nil
	}
	_, err := l.Propose(ctx, fsm.ExpireTrash.Entry(fsm.TrashPurge{Items: keys}))
	return err
}

// Due lists the keys of the items that have expired, and of the oldest items of a tenant that has more than limit.
// It returns as many as fit one entry.
func Due(view *fsm.View, now time.Time, limit int) (keys []string) {
	var kept []*api.TrashItem
	for item := range fsm.Trash.Ordered(view, "expires") {
		if fsm.HeldForRestore(view, item) || fsm.TrashInUse(view, item) {
			continue
		}
		if !item.Expires.After(now) {
			keys = append(keys, api.Key(item.Tenant, item.Name))
		} else if kept = append(kept, item); fsm.Trash.Len(view) <= limit {
			break
		}
	}
	count := map[string]int{}
	for _, item := range slices.Backward(kept) {
		if count[item.Tenant]++; count[item.Tenant] > limit {
			keys = append(keys, api.Key(item.Tenant, item.Name))
		}
	}
	return keys[:min(len(keys), fsm.OperationsMax)]
}
