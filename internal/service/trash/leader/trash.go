// Package leader is the leader's loop that purges deleted VMs, volumes and former values of secrets when they expire.
package leader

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
	view := l.State().Read()
	if values := ExpiredValues(view, l.Now(view)); len(values) > 0 {
		if _, err := l.Propose(ctx, fsm.ExpireSecrets.Entry(fsm.SecretExpiry{Values: values})); err != nil {
			return err
		}
	}
	keys := Due(view, l.Now(view), api.TrashItemsMax)
	if len(keys) == 0 {
		return nil
	}
	_, err := l.Propose(ctx, fsm.ExpireTrash.Entry(fsm.TrashPurge{Items: keys}))
	return err
}

// ExpiredValues lists the keys of the former values of secrets whose time is over, as many as fit one entry.
func ExpiredValues(view *fsm.View, now time.Time) (keys []string) {
	for v := range fsm.FormerValues(view) {
		tenant, _ := api.SplitKey(fsm.SealedFor(v.Name))
		if !v.Expires.After(now) && len(keys) < fsm.OperationsMax && !fsm.Suspended(view, tenant) {
			keys = append(keys, v.Name)
		}
	}
	return keys
}

// Due lists the keys of the items that have expired, and of the oldest items of a tenant that has more than limit.
// It returns as many as fit one entry.
func Due(view *fsm.View, now time.Time, limit int) (keys []string) {
	var kept []*api.TrashItem
	for item := range fsm.Trash.Ordered(view, "expires") {
		if fsm.HeldForRestore(view, item) || fsm.TrashInUse(view, item) || fsm.Suspended(view, item.Tenant) {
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
