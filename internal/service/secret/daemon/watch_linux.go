package daemon

import (
	"context"
	"crypto/sha256"
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/control"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

const (
	watchInterval       = 2 * time.Second // between two looks for new references
	checkInterval       = time.Minute
	failedCheckInterval = 10 * time.Second
	problemsMax         = 200 // in a report
)

// valueCheck is the result of reading a value. The value itself is not kept.
type valueCheck struct {
	due      time.Time
	revision uint64 // of its store
	problem  error
	digest   [sha256.Size]byte // of the recorded value; a deleted path starts again at version 1
}

// Report returns the leader's last check of the values in stores; nil on other nodes.
func (d *Daemon) Report() *service.SecretReport { return d.report.Load() }

// watchValues reads every value that an object refers to, records new versions, and reports the missing values.
func (d *Daemon) watchValues(ctx context.Context, l control.Leader) error {
	defer d.report.Store(nil)
	var checks map[string]valueCheck
	for ctx.Err() == nil {
		view := l.State().Read()
		checks = d.checkRound(ctx, l, view, checks)
		if fsm.SecretStores.Len(view) == 0 {
			d.report.Store(nil)
			l.Wait(ctx, -1, fsm.SecretStores.Watch(view))
			continue
		}
		d.report.Store(reportOf(checks, view.Index(), l.Now(view)))
		l.Wait(ctx, watchInterval, fsm.ExternalSecrets.Watch(view))
	}
	return nil
}

func (d *Daemon) checkRound(ctx context.Context, l control.Leader, view *fsm.View,
	last map[string]valueCheck) map[string]valueCheck {
	all := d.recheck.Swap(false)
	checks := map[string]valueCheck{}
	tracked := map[string]bool{}
	for _, use := range fsm.ExternalSecretUses(view) {
		tracked[use.Key] = tracked[use.Key] || use.Kind != api.KindVM
		if _, done := checks[use.Key]; done {
			continue
		}
		check := last[use.Key]
		row := fsm.ExternalSecrets.Get(view, use.Key)
		unrecorded := row != nil && row.Version == 0 && check.problem == nil
		revision := storeRevision(view, use.Store)
		if all || unrecorded || check.revision != revision || time.Now().After(check.due) {
			check.revision = revision
			d.checkValue(ctx, l, use.Key, row, &check)
		}
		checks[use.Key] = check
	}
	for row := range fsm.ExternalSecrets.All(view) {
		if !tracked[row.Name] {
			_, _ = l.Propose(ctx, fsm.ForgetExternalSecret.Entry(fsm.Named{Name: row.Name})) // the next round retries
		}
	}
	return checks
}

// checkValue reads a value. row is nil if only VMs use it, whose nodes report its version.
func (d *Daemon) checkValue(ctx context.Context, l control.Leader, key string, row *api.Secret, check *valueCheck) {
	value, err := d.read(ctx, key)
	check.problem = err
	check.due = time.Now().Add(failedCheckInterval)
	if api.CodeOf(err) == api.CodeNotFound {
		markValue(ctx, l, row, true)
	}
	if err != nil {
		return
	}
	digest := sha256.Sum256(value.Value)
	replaced := check.digest != digest && check.digest != [sha256.Size]byte{}
	if row != nil && (row.Version != value.Version || replaced) {
		record := fsm.ExternalSecretVersion{Key: key, Version: value.Version, Revision: row.Modified}
		if _, err := l.Propose(ctx, fsm.RecordExternalSecret.Entry(record)); err != nil {
			l.Log().Warn("cannot record the new version of a secret", "secret", key, "error", err)
			return
		}
	} else {
		markValue(ctx, l, row, false)
	}
	check.digest = digest
	check.due = time.Now().Add(checkInterval)
}

// markValue records whether the store has deleted a value, unless the state already says so. The next check repeats a failure.
func markValue(ctx context.Context, l control.Leader, row *api.Secret, deleted bool) {
	if row == nil {
		return
	}
	if marked := fsm.FindPresentSecret(l.State().Read(), row.Name) == nil; marked == deleted {
		return
	}
	mark := fsm.ExternalSecretMark{Key: row.Name, Deleted: deleted, Revision: row.Modified}
	if _, err := l.Propose(ctx, fsm.MarkExternalSecret.Entry(mark)); err != nil {
		l.Log().Warn("cannot record whether a secret was deleted", "secret", row.Name, "error", err)
	}
}

func reportOf(checks map[string]valueCheck, index uint64, now time.Time) *service.SecretReport {
	report := &service.SecretReport{At: now, Index: index, Problems: map[string]service.SecretProblem{}}
	for _, key := range slices.Sorted(maps.Keys(checks)) {
		switch err := checks[key].problem; {
		case err == nil:
		case len(report.Problems) == problemsMax:
			report.Partial = true
		default:
			report.Problems[key] = problemOf(err)
		}
	}
	return report
}
