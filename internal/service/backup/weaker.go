package backup

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/strength"
	"github.com/debvisor/debvisor/internal/service"
)

// coverage finds the policies that back up a VM in one state.
type coverage struct {
	reader      service.Caller
	view        *fsm.View
	covering    func(*api.VM) []*api.BackupPolicy
	permissions map[*api.BackupPolicy]Permissions
	cadences    map[*api.BackupPolicy]strength.Cadence
}

func newCoverage(reader service.Caller, view *fsm.View) *coverage {
	return &coverage{reader: reader, view: view, covering: fsm.NewPolicyIndex(view).Covering,
		permissions: map[*api.BackupPolicy]Permissions{}, cadences: map[*api.BackupPolicy]strength.Cadence{}}
}

func (c *coverage) policies(vm *api.VM) (policies []*api.BackupPolicy) {
	for _, p := range c.covering(fsm.Selectable(c.view, vm)) {
		if _, known := c.permissions[p]; !known {
			c.permissions[p] = PermissionsOf(c.reader, c.view, p)
		}
		if c.permissions[p].BackUp(vm) {
			policies = append(policies, p)
		}
	}
	return policies
}

func (c *coverage) cadence(p *api.BackupPolicy) strength.Cadence {
	if known, ok := c.cadences[p]; ok {
		return known
	}
	cadence := strength.CadenceOf(p.Schedule())
	inUTC := api.BackupPolicy{Window: p.Window}
	var closed time.Duration
	for at := time.Duration(0); at < day && p.Window != ""; at += time.Minute {
		if !inUTC.InWindow(time.Unix(0, 0).Add(at)) {
			closed += time.Minute
		}
	}
	cadence.Longest = max(cadence.Longest, closed)
	c.cadences[p] = cadence
	return cadence
}

// promise is what all policies of a VM give it together.
type promise struct {
	history     strength.History
	stores      []*api.BackupStore // longest lock first
	offHost     int                // stores that outlast the VM's host
	external    int                // stores that outlast all hosts
	bucket      time.Duration      // the longest lock that root cannot lift
	testEvery   time.Duration      // 0: no restore tests
	anomalyHold time.Duration
	rpo, rto    time.Duration // the strictest; a missed one raises an alert
	ownRPO      bool          // a policy states one, instead of following its schedule
	bandwidth   int64         // the highest, in bytes per second
}

func (c *coverage) promise(e *service.Evidence, policies []*api.BackupPolicy, host string) *promise {
	sum := &promise{}
	for _, p := range policies {
		for _, name := range []string{p.Store, p.CopyTo} {
			if store := fsm.BackupStores.Get(c.view, name); store != nil {
				sum.history.Add(c.cadence(p), p.Retention(), store.Lock)
				sum.addStore(store, e.StoreHost(c.view, name), host)
			}
		}
		sum.anomalyHold = max(sum.anomalyHold, p.AnomalyHold)
		sum.rpo = stricter(sum.rpo, cmp.Or(p.RPO, 2*c.cadence(p).Longest))
		sum.ownRPO = sum.ownRPO || p.RPO > 0
		sum.rto = stricter(sum.rto, p.RTO)
		sum.bandwidth = max(sum.bandwidth, cmp.Or(p.Bandwidth, math.MaxInt64))
		if p.Test != nil {
			sum.testEvery = stricter(sum.testEvery, p.Test.Every)
		}
	}
	slices.SortFunc(sum.stores, func(a, b *api.BackupStore) int { return cmp.Compare(b.Lock, a.Lock) })
	return sum
}

// stricter compares two limits, where 0 is none.
func stricter(a, b time.Duration) time.Duration { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (p *promise) addStore(store *api.BackupStore, storeHost, vmHost string) {
	if slices.Contains(p.stores, store) {
		return
	}
	p.stores = append(p.stores, store)
	if storeHost == "" {
		p.external++
	}
	if storeHost == "" || storeHost != vmHost {
		p.offHost++
	}
	if !store.Directory() {
		p.bucket = max(p.bucket, store.Lock)
	}
}

func (p *promise) falls(to *promise, diskBytes int64) []string {
	texts := append(p.history.Falls(&to.history, "backups"), p.fewerPlaces(to), p.shorterLock(to))
	if (p.ownRPO || to.ownRPO) && to.rpo > p.rpo {
		texts = append(texts, strength.Change("the age at which its newest backup is overdue (RPO)", p.rpo, to.rpo))
	}
	if stricter(p.rto, to.rto) != to.rto {
		texts = append(texts, strength.Change("the time limit of its restore tests (RTO)", p.rto, to.rto))
	}
	if to.bandwidth < p.bandwidth && float64(diskBytes/to.bandwidth) > to.rpo.Seconds() {
		texts = append(texts, fmt.Sprintf("at %s/s, a full backup of its %s can take longer than its RPO of %s",
			api.FormatSize(to.bandwidth), api.FormatSize(diskBytes), api.TimeSpan(to.rpo)))
	}
	if p.testEvery > 0 && to.testEvery == 0 {
		texts = append(texts, "its restore tests fall from every "+api.TimeSpan(p.testEvery)+" to none")
	} else if p.testEvery > 0 && to.testEvery > p.testEvery {
		texts = append(texts, strength.Change("the interval between its restore tests", p.testEvery, to.testEvery))
	}
	if to.anomalyHold < p.anomalyHold {
		texts = append(texts, strength.Change("its hold after an unusual backup", p.anomalyHold, to.anomalyHold))
	}
	return slices.DeleteFunc(texts, func(text string) bool { return text == "" })
}

func (p *promise) fewerPlaces(to *promise) string {
	const format = "the number of its backup stores%s falls from %d to %d"
	switch {
	case len(to.stores) < len(p.stores):
		return fmt.Sprintf(format, "", len(p.stores), len(to.stores))
	case to.offHost < p.offHost:
		return fmt.Sprintf(format, " outside its own host", p.offHost, to.offHost)
	case to.external < p.external:
		return fmt.Sprintf(format, " on shares or in buckets", p.external, to.external)
	}
	return ""
}

func (p *promise) shorterLock(to *promise) string {
	what := "the lock of its new backups"
	for i := range min(len(p.stores), len(to.stores)) {
		if to.stores[i].Lock < p.stores[i].Lock {
			return strength.Change(what, p.stores[i].Lock, to.stores[i].Lock)
		}
		what = "the lock of its new backups in one of its stores"
	}
	if to.bucket < p.bucket {
		return strength.Change("the lock that a bucket enforces on its new backups", p.bucket, to.bucket)
	}
	return ""
}

// weakenings reports backups that continue, but protect less.
func weakenings(s *service.Survey, before *coverage) {
	storeWeakenings(s)
	removedStores(s)
	releases(s)
	after := newCoverage(s.Reader, s.Plan.After)
	evidence := sync.OnceValue(func() *service.Evidence { return s.Reader.Evidence(s.Reader.Context(), s.View) })
	for was, is := range s.RemainingVMs() {
		had := before.policies(was)
		has := after.policies(is)
		if len(had) == 0 || len(has) == 0 {
			continue
		}
		if was.Freezes() && !is.Freezes() {
			s.Weaken(api.RiskBackups, api.KindVM, &was.Meta, "its backups fall from quiesced to crash-consistent")
		}
		if slices.Equal(had, has) && !s.Changed[api.KindBackupStore] {
			continue
		}
		host := cmp.Or(fsm.Instances.Get(s.View, was.ID), &api.Instance{}).Owner
		from := before.promise(evidence(), had, host)
		to := after.promise(evidence(), has, host)
		s.Weaken(api.RiskBackups, api.KindVM, &was.Meta, from.falls(to, diskBytes(s.View, was))...)
	}
}

func diskBytes(view *fsm.View, vm *api.VM) (sum int64) {
	for _, d := range vm.Disks {
		if v := fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)); v != nil && !d.ExcludeFromBackup {
			sum += v.SizeBytes
		}
	}
	return sum
}
