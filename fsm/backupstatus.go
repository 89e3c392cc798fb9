package fsm

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
)

// changeSamples is how many recent backups give a VM's rate of change.
const changeSamples = 30

// Protection judges the backups of VMs. It loads time zones, so Apply must never use it.
type Protection struct {
	r   Reader
	now time.Time
	rpo map[*api.BackupPolicy]time.Duration

	policies PolicyIndex
}

// NewProtection returns a Protection for one state and time.
func NewProtection(r Reader, now time.Time) *Protection {
	return &Protection{r, now, map[*api.BackupPolicy]time.Duration{}, NewPolicyIndex(r)}
}

// Of says how well a VM is protected. Of several policies, the strictest targets count.
func (p *Protection) Of(vm *api.VM) api.VMBackupStatus {
	s := api.VMBackupStatus{Tenant: vm.Tenant, VM: vm.Name}
	for _, policy := range p.policies.Covering(Selectable(p.r, vm)) {
		if p.rpo[policy] == 0 {
			p.rpo[policy] = policy.TargetRPO(p.now)
		}
		s.Policies, s.RPO = append(s.Policies, policy.Name), min(cmp.Or(s.RPO, p.rpo[policy]), p.rpo[policy])
		s.RTO = min(cmp.Or(s.RTO, policy.RTO), cmp.Or(policy.RTO, s.RTO))
	}
	s.ExcludedFrom = p.excluding(vm)
	s.ExcludedDisks = vm.ExcludedDisks()
	var series []*api.Backup // good backups in the store of the newest
	for _, b := range BackupsOf(p.r, vm.Tenant, vm.ID) {
		if b.Test != nil && (s.Test == nil || b.Test.Time.After(s.Test.Time)) {
			s.Test = b.Test
		}
		switch {
		case b.Good() && (len(series) == 0 || b.Store == series[0].Store) && len(series) < changeSamples:
			series = append(series, b)
		case s.Reason == "" && b.State == api.BackupFailed && (len(series) == 0 || b.CopyOf != ""):
			s.Reason = b.Name + " failed: " + b.Reason
		case s.Reason == "" && b.Damage != "" && len(series) == 0:
			s.Reason = b.Name + " is damaged: " + b.Damage
		}
	}
	if n := len(series); n > 0 {
		s.Newest, s.NewestAt = series[0].Name, series[0].Time
		var changed int64
		for _, b := range series[:n-1] {
			changed += b.NewBytes
		}
		if span := s.NewestAt.Sub(series[n-1].Time); span >= api.BackupEveryMin {
			s.DailyChange = int64(float64(changed) * 24 / span.Hours())
		}
	}
	p.judge(&s)
	return s
}

// excluding names the policies that would cover a VM if it were not excluded.
func (p *Protection) excluding(vm *api.VM) (names []string) {
	for _, policy := range p.policies.Covering(&api.VM{Meta: Selectable(p.r, vm).Meta}) {
		if vm.ExcludedFrom(policy.Name) {
			names = append(names, policy.Name)
		}
	}
	return names
}

func (p *Protection) judge(s *api.VMBackupStatus) {
	reason := ""
	switch age := p.now.Sub(s.NewestAt); {
	case len(s.Policies) == 0 && len(s.ExcludedFrom) > 0:
		s.Protection, reason = api.ProtectionNone, "it is excluded from policy "+strings.Join(s.ExcludedFrom, ", ")
	case len(s.Policies) == 0:
		s.Protection, reason = api.ProtectionNone, "no policy covers it"
	case s.Newest == "":
		s.Protection, reason = api.ProtectionNone, "it has no backup yet"
	case age > s.RPO:
		s.Protection, reason = api.ProtectionOverdue, "its newest backup is older than the RPO"
	case age >= s.RPO/5*4:
		s.Protection, reason = api.ProtectionAtRisk, "its newest backup is close to the RPO"
	case s.Test != nil && !s.Test.Passed:
		s.Protection, reason = api.ProtectionAtRisk, "its last restore test failed: "+s.Test.Detail
	case s.Test != nil && s.RTO > 0 && s.Test.Duration > s.RTO:
		s.Protection, reason = api.ProtectionAtRisk, "its last restore test took longer than the RTO"
	default:
		s.Protection = api.ProtectionOK
	}
	s.Reason = cmp.Or(s.Reason, reason)
}

// StoreStatus sums up a store.
func StoreStatus(r Reader, state *api.BackupStoreState, now time.Time) api.StoreBackupStatus {
	s := api.StoreBackupStatus{Store: state.Name, State: state.Text(), Error: state.Error, UsedBytes: state.UsedBytes}
	for b := range Backups.By(r, "store", state.Name) {
		if b.State == api.BackupReady {
			s.Backups, s.DataBytes = s.Backups+1, s.DataBytes+b.DataBytes
		}
		if b.Damage != "" {
			s.Damaged++
		}
	}
	if s.UsedBytes > 0 {
		s.DedupRatio = float64(s.DataBytes) / float64(s.UsedBytes)
	}
	if len(state.Usage) > 0 {
		days := max(1, now.Sub(state.Usage[0].Time).Hours()/24)
		s.DailyGrowth = int64(float64(s.UsedBytes-state.Usage[0].UsedBytes) / days)
	}
	return s
}

// ExpiredBackups applies retention to the selected backups of a tenant, separately for each VM and store. It omits backups
// that are locked, kept, diverged or in use, and the last good one that holds a disk.
func ExpiredBackups(r Reader, tenant string, keep api.Retention, now time.Time, selected func(*api.Backup) bool) (keys []string) {
	seen := map[[2]string]bool{}
	for b := range Backups.Prefix(r, tenant+"/") {
		group := [2]string{b.VMID, b.Store}
		if seen[group] || !selected(b) {
			continue
		}
		seen[group] = true
		stored := slices.DeleteFunc(BackupsOf(r, tenant, b.VMID), func(o *api.Backup) bool { return o.Store != b.Store || o.Diverged })
		expired := keep.Expired(slices.DeleteFunc(slices.Clone(stored), func(o *api.Backup) bool { return !selected(o) }))
		staying := slices.DeleteFunc(stored, func(o *api.Backup) bool { return slices.Contains(expired, o) })
		for _, old := range expired {
			if BackupHeld(r, old, now) != nil || len(DisksOnlyIn(old, staying)) > 0 {
				staying = append(staying, old)
			} else {
				keys = append(keys, api.Key(tenant, old.Name))
			}
		}
	}
	return keys
}

// DisksOnlyIn names the disks of a backup that no good one among other backups of its VM holds.
func DisksOnlyIn(b *api.Backup, others []*api.Backup) (names []string) {
	for _, d := range b.Disks {
		same := func(o api.BackupDisk) bool { return o.Name == d.Name || o.VolumeID != "" && o.VolumeID == d.VolumeID }
		if !slices.ContainsFunc(others, func(o *api.Backup) bool { return o.Good() && slices.ContainsFunc(o.Disks, same) }) {
			names = append(names, d.Name)
		}
	}
	return names
}

// ExpiredByPolicy lists the backups that a policy deletes. One with restore tests keeps the last tested backup of each VM,
// which has the result.
func ExpiredByPolicy(r Reader, p *api.BackupPolicy, now time.Time) []string {
	own := func(b *api.Backup) bool { return b.Policy == p.Name }
	return slices.DeleteFunc(ExpiredBackups(r, p.Tenant, p.Retention(), now, own), func(key string) bool {
		b := Backups.Get(r, key)
		return p.Test != nil && b.Test != nil && !slices.ContainsFunc(BackupsOf(r, b.Tenant, b.VMID),
			func(other *api.Backup) bool {
				return own(other) && other.Test != nil && other.Test.Time.After(b.Test.Time)
			})
	})
}
