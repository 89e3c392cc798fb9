package alert

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/analysis"
	"github.com/debvisor/debvisor/fsm"
)

const (
	ownCertificateWarning = 14 * 24 * time.Hour
	certificateEvery      = 10 * time.Minute
	poolHysteresis        = 2 // percent below its threshold at which the alert of a pool resolves
)

type observations []analysis.Observation

func (o *observations) add(state analysis.State, kind, key, format string, args ...any) *analysis.Observation {
	*o = append(*o, analysis.Observation{State: state, Kind: kind, Object: key, Labels: analysis.LabelsOf(kind, key),
		Summary: fmt.Sprintf(format, args...)})
	return &(*o)[len(*o)-1]
}

// observe lists the subjects for which an event holds or is unknown.
func (p *pass) observe(ctx context.Context, event string) (out observations) {
	switch event {
	case api.EventNodeDown:
		p.nodes(&out)
	case api.EventVMDown:
		p.vms(&out)
	case api.EventPoolFilling, api.EventPoolFull, api.EventPoolUnavailable:
		p.pools(&out, event)
	case api.EventCertificateExpiring:
		p.certificates(ctx, &out)
	case api.EventCertificateFailed:
		p.renewals(&out)
	case api.EventBudgetReached:
		p.budgets(&out)
	case api.EventLicenseExpiring, api.EventLicenseExceeded:
		p.licenses(&out, event)
	case api.EventJobFailed:
		for s := range fsm.JobStates.All(p.view) {
			if api.RunWentWrong(s.LastResult) {
				key := api.Key(s.Tenant, s.Name)
				out.add(analysis.Active, api.KindJob, key, "the last run of job %s ended with result %s", key, s.LastResult)
			}
		}
	case api.EventBackupFailed, api.EventBackupOverdue:
		p.backups(&out, event)
	case api.EventRPOMissed, api.EventFailoverFailed, api.EventRecoveryNotReady:
		p.recoveryPlans(&out, event)
	case api.EventRegionUnreachable:
		p.regions(&out)
	}
	return out
}

// reachability is Active for a node that is down, and Unchanged for one that this leader has not heard from yet.
func (p *pass) reachability() map[string]analysis.State {
	states := map[string]analysis.State{}
	for _, m := range p.c.Members() {
		switch n := fsm.Nodes.Get(p.view, m.Name); {
		case n == nil || m.Leader:
		case m.Silent || n.Lease == api.NodeFenced && n.Epoch > 0 && !n.Witness:
			states[m.Name] = analysis.Active
		case m.LastContactMS == 0:
			states[m.Name] = analysis.Unchanged
		}
	}
	return states
}

func (p *pass) nodes(out *observations) {
	states, vms := p.reachability(), map[string]int{}
	for i := range fsm.Instances.All(p.view) {
		if i.State == api.InstanceRunning {
			vms[i.Owner]++
		}
	}
	for n := range fsm.Nodes.All(p.view) {
		o := out.add(states[n.Name], api.KindNode, n.Name, "node %s is unreachable", n.Name)
		if vms[n.Name] > 0 {
			o.Summary += fmt.Sprintf("; VMs last running there: %d", vms[n.Name])
		}
	}
}

func (p *pass) vms(out *observations) {
	states := p.reachability()
	for vm := range fsm.VMs.All(p.view) {
		i, key := fsm.Instances.Get(p.view, vm.ID), api.Key(vm.Tenant, vm.Name)
		switch {
		case !vm.On() || i == nil || fsm.IsTestVM(p.view, vm):
		case states[i.Owner] != analysis.Clear: // the alert of its node covers it
			out.add(analysis.Unchanged, api.KindVM, key, "")
		case i.State != api.InstanceRunning && i.Pause == nil:
			if o := out.add(analysis.Active, api.KindVM, key, "vm %s should be running but is %s", key, i.State); i.Reason != "" {
				o.Summary += ": " + i.Reason
			}
		}
	}
}

func (p *pass) pools(out *observations, event string) {
	config, states := fsm.Configs.Get(p.view, api.ConfigName).WithDefaults(), p.reachability()
	limit := map[string]int{api.EventPoolFilling: config.PoolWarnPercent, api.EventPoolFull: config.PoolFullPercent}[event]
	for n := range fsm.Nodes.All(p.view) {
		for _, s := range n.Pools {
			pool, state := fsm.Pools.Get(p.view, s.Pool), analysis.Unchanged
			switch {
			case pool == nil:
				continue
			case states[n.Name] != analysis.Clear && pool.SeenByAll() && limit > 0:
				continue
			case states[n.Name] != analysis.Clear, limit > 0 && s.Reason != "":
			case limit == 0 && s.Reason != "", limit > 0 && s.UsedPercent() >= limit:
				state = analysis.Active
			case limit == 0, s.UsedPercent() < limit-poolHysteresis:
				continue
			}
			o := out.add(state, api.KindPool, s.Pool, "")
			if limit == 0 || !pool.SeenByAll() {
				o.Labels["node"] = n.Name
			}
			if o.Summary = fmt.Sprintf("%s is %d%% full", nameOf(o.Kind, s.Pool, o.Labels), s.UsedPercent()); limit == 0 {
				o.Summary = nameOf(o.Kind, s.Pool, o.Labels) + " is unavailable: " + s.Reason
			}
		}
	}
	slices.SortStableFunc(*out, func(a, b analysis.Observation) int { return int(b.State - a.State) }) // any node speaks for a shared pool
}

// certificates finds node certificates that automatic renewal has missed, and operators' certificates that end soon.
func (p *pass) certificates(ctx context.Context, out *observations) {
	newest, states, ask := map[string]*api.Certificate{}, p.reachability(), p.now.Sub(p.endsAt) >= certificateEvery
	for c := range fsm.Certificates.All(p.view) {
		if have := newest[c.Subject]; c.Role == api.CertificateNode && c.RevokedAt.IsZero() && (have == nil || c.NotAfter.After(have.NotAfter)) {
			newest[c.Subject] = c
		}
	}
	for n := range fsm.Nodes.All(p.view) {
		if ask && states[n.Name] == analysis.Clear {
			p.endsAt = p.now
			if end, err := p.c.CertificateEnd(ctx, n.Name); err == nil {
				p.ends[n.Name] = end
			}
		}
		switch c, end := newest[n.ID], p.ends[n.Name]; {
		case c != nil && c.NotAfter.Sub(p.now) < c.NotAfter.Sub(c.CreatedAt)/6:
			out.add(analysis.Active, api.KindNode, n.Name, "the certificate of node %s was not renewed and expires at %s", n.Name,
				timeText(c.NotAfter))
		case !end.IsZero() && end.Sub(p.now) < ownCertificateWarning:
			out.add(analysis.Active, api.KindNode, n.Name, "the browser certificate of node %s expires at %s", n.Name, timeText(end))
		default:
			if _, known := p.ends[n.Name]; !known {
				out.add(analysis.Unchanged, api.KindNode, n.Name, "")
			}
		}
	}
}

// renewals finds ACME and service certificates whose last attempt failed. One node speaks for a service certificate.
func (p *pass) renewals(out *observations) {
	seen := map[string]bool{}
	for s := range fsm.CertificateStates.All(p.view) {
		if name := s.CertificateKind() + " " + s.Certificate; s.Failures > 0 && !seen[name] {
			seen[name] = true
			out.add(analysis.Active, s.CertificateKind(), s.Certificate, "%s: %s", name, s.Summary(p.now))
		}
	}
}

func timeText(t time.Time) string { return t.UTC().Format(time.RFC3339) }

func (p *pass) backups(out *observations, event string) {
	if fsm.BackupStores.Len(p.view) == 0 {
		return
	}
	protection := fsm.NewProtection(p.view, p.now)
	for vm := range fsm.VMs.All(p.view) {
		s, key := protection.Of(vm), api.Key(vm.Tenant, vm.Name)
		ended := slices.DeleteFunc(fsm.BackupsOf(p.view, vm.Tenant, vm.ID), func(b *api.Backup) bool {
			return b.State != api.BackupReady && b.State != api.BackupFailed
		})
		switch {
		case fsm.IsTestVM(p.view, vm):
		case event == api.EventBackupOverdue:
			if s.Protection == api.ProtectionOverdue {
				out.add(analysis.Active, api.KindVM, key, "the newest backup of vm %s is from %s, older than its RPO", key, timeText(s.NewestAt))
			} else if s.Newest == "" && len(s.Policies) > 0 && p.now.Sub(vm.CreatedAt) > s.RPO &&
				p.now.Sub(fsm.BackupPolicies.Get(p.view, api.Key(vm.Tenant, s.Policies[0])).CreatedAt) > s.RPO {
				out.add(analysis.Active, api.KindVM, key, "vm %s has no backup, although policy %s covers it", key, s.Policies[0])
			}
		case len(ended) > 0 && ended[0].State == api.BackupFailed:
			out.add(analysis.Active, api.KindVM, key, "the backup of vm %s failed: %s", key, ended[0].Reason)
		case s.Test != nil && !s.Test.Passed:
			out.add(analysis.Active, api.KindVM, key, "the restore test of vm %s failed: %s", key, s.Test.Detail)
		}
	}
	for state := range fsm.BackupStoreStates.All(p.view) {
		switch s := fsm.StoreStatus(p.view, state, p.now); {
		case event != api.EventBackupFailed:
		case s.Error != "":
			out.add(analysis.Active, api.KindBackupStore, s.Store, "the maintenance of backup store %s failed: %s", s.Store, s.Error)
		case s.Damaged > 0:
			out.add(analysis.Active, api.KindBackupStore, s.Store, "backup store %s has damaged backups: %d", s.Store, s.Damaged)
		}
	}
}
