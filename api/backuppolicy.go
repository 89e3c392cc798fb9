package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// KindBackupPolicy is the kind of BackupPolicy.
const KindBackupPolicy = "backup_policy"

var backupPolicyKind = describe[BackupPolicy](Kind{Name: KindBackupPolicy, Plural: "backup_policies", UserEdits: true,
	TenantScope: true, Access: AccessWorkload, Since: 2}).selects("vms").owned()

// Limits of backup policies.
const (
	BackupPoliciesMax  = 1000
	BackupEveryMin     = time.Minute
	BackupEveryMax     = 366 * 24 * time.Hour
	AdoptedPoliciesMax = 16
	BackupsKeptMax     = 1000 // by one rule of retention
	BackupBandwidthMin = 64 * KiB
)

// BackupPolicy backs up VMs on a schedule, and deletes old backups.
type BackupPolicy struct {
	Meta
	Description string            `json:"description,omitzero"`
	Disabled    bool              `json:"disabled,omitzero"` // it neither creates nor deletes backups
	VMs         map[string]string `json:"vms,omitzero"`      // labels that select VMs
	AllVMs      bool              `json:"all_vms,omitzero"`  // every VM of the tenant, instead of those with the labels in vms
	Store       string            `json:"store" refers:"backup_store"`
	CopyTo      string            `json:"copy_to,omitzero" refers:"backup_store"` // a second store, which gets a copy of each backup

	VMNames []string `json:"vm_names,omitzero" refers:"vm" since:"4"` // names of VMs, instead of labels; they follow a rename
	VMIDs   []string `json:"vm_ids,omitzero" hcl:"-" since:"4"`       // IDs of those VMs, including deleted ones; set by the cluster

	Every     time.Duration `json:"every_ns,omitzero"`        // or cron
	Cron      string        `json:"cron,omitzero"`            // five fields, or e.g. @daily
	TimeZone  string        `json:"time_zone,omitzero"`       // of cron, window and the keep rules; default UTC
	Window    string        `json:"window,omitzero"`          // backups start only in these hours, e.g. 22:00-06:00
	Bandwidth int64         `json:"bandwidth_bytes,omitzero"` // per second and backup, to the store; default: no limit

	KeepLast    int `json:"keep_last,omitzero"` // without any keep rule, all backups are kept
	KeepHourly  int `json:"keep_hourly,omitzero"`
	KeepDaily   int `json:"keep_daily,omitzero"`
	KeepWeekly  int `json:"keep_weekly,omitzero"`
	KeepMonthly int `json:"keep_monthly,omitzero"`
	KeepYearly  int `json:"keep_yearly,omitzero"`

	RPO  time.Duration   `json:"rpo_ns,omitzero"` // maximum age of the newest backup; default: twice the interval
	RTO  time.Duration   `json:"rto_ns,omitzero"` // maximum duration of a restore test
	Test *BackupTestRule `json:"test,omitzero"`   // automatic restore tests

	// if a backup looks as if files were encrypted, keep the one before it for this long and raise an alert; default: off
	AnomalyHold time.Duration `json:"anomaly_hold_ns,omitzero" since:"5"`

	Adopts []string `json:"adopts,omitzero" since:"7"` // names of deleted policies whose backups its keep rules also apply to
}

// BackupTestRule says how often the newest backup of each VM is restored and booted.
type BackupTestRule struct {
	Every time.Duration `json:"every_ns"`
}

// Retention says which backups of one VM in one store are kept. Each rule keeps the newest backup of its last N
// periods that have one. Periods are in the time zone of the backups' policy, or else in UTC.
type Retention struct {
	Last    int `json:"keep_last,omitzero"`
	Hourly  int `json:"keep_hourly,omitzero"`
	Daily   int `json:"keep_daily,omitzero"`
	Weekly  int `json:"keep_weekly,omitzero"`
	Monthly int `json:"keep_monthly,omitzero"`
	Yearly  int `json:"keep_yearly,omitzero"`
}

func (r Retention) keeps() []keep {
	s := SnapshotSchedule{KeepLast: r.Last, KeepHourly: r.Hourly, KeepDaily: r.Daily, KeepWeekly: r.Weekly, KeepMonthly: r.Monthly}
	return append(s.keeps(), keep{"keep_yearly", r.Yearly, func(t time.Time) string { return t.Format("2006") }})
}

// Validate checks the counts.
func (r Retention) Validate() error {
	for _, k := range r.keeps() {
		if k.count < 0 || k.count > BackupsKeptMax {
			return Invalid(k.field, "is %d", k.count).Allow("0 to %d", BackupsKeptMax)
		}
	}
	return nil
}

// Expired lists the backups that no rule keeps. They are of one VM in one store, newest first. Only good backups count, so
// the newest good one always stays. A damaged one expires once it is older than all that are kept. One whose files are only
// missing may get them back, so it also stays for as long as it would if it were good.
func (r Retention) Expired(backups []*Backup, zone *time.Location) (expired []*Backup) {
	missing := func(b *Backup) bool { return b.State == BackupReady && b.Damage == DamageMissingFiles }
	expired = r.expired(backups, zone, (*Backup).Good)
	if !slices.ContainsFunc(expired, missing) {
		return expired
	}
	anyway := r.expired(backups, zone, func(b *Backup) bool { return b.Good() || missing(b) })
	return slices.DeleteFunc(expired, func(b *Backup) bool { return missing(b) && !slices.Contains(anyway, b) })
}

// DamageMissingFiles is the damage that a check of a store finds, and clears, without reading any data.
const DamageMissingFiles = "its manifest or some of its blocks are missing from the store"

func (r Retention) expired(backups []*Backup, zone *time.Location, counts func(*Backup) bool) (expired []*Backup) {
	if r == (Retention{}) {
		return nil
	}
	kept, oldest := map[*Backup]bool{}, -1
	for _, k := range r.keeps() {
		last, left := "", k.count
		for i, b := range backups {
			if left <= 0 || !counts(b) || k.period != nil && k.period(b.Time.In(zone)) == last {
				continue
			}
			if k.period != nil {
				last = k.period(b.Time.In(zone))
			}
			kept[b], left, oldest = true, left-1, max(oldest, i)
		}
	}
	for i, b := range backups {
		if b.State == BackupReady && !kept[b] && (counts(b) || oldest >= 0 && i > oldest) {
			expired = append(expired, b)
		}
	}
	return expired
}

// Retention returns the policy's keep rules.
func (b *BackupPolicy) Retention() Retention {
	return Retention{b.KeepLast, b.KeepHourly, b.KeepDaily, b.KeepWeekly, b.KeepMonthly, b.KeepYearly}
}

// Covers reports whether the policy selects a VM of its tenant that is not excluded from it.
func (b *BackupPolicy) Covers(vm *VM) bool {
	return !vm.Temporary() && b.selects(vm) && !vm.ExcludedFrom(b.Name)
}

// Schedule computes the slots. It loads a time zone, so Apply must never call it.
func (b *BackupPolicy) Schedule() *SnapshotSchedule {
	return &SnapshotSchedule{Every: b.Every, Cron: ExpandCron(b.Cron), TimeZone: b.TimeZone}
}

// ScheduleText describes when backups start.
func (b *BackupPolicy) ScheduleText() string {
	text := cmp.Or(b.Cron, "every "+TimeSpan(b.Every))
	if b.Window != "" {
		text += ", " + b.Window
	}
	return strings.TrimSpace(text + " " + b.TimeZone)
}

// InWindow reports whether a backup may start at that time. Apply must never call it.
func (b *BackupPolicy) InWindow(t time.Time) bool {
	from, to, ok := b.window()
	zone, err := LoadZone("time_zone", b.TimeZone)
	if !ok || err != nil {
		return b.Window == ""
	}
	minute := t.In(zone).Hour()*60 + t.In(zone).Minute()
	if from < to {
		return from <= minute && minute < to
	}
	return from <= minute || minute < to
}

func (b *BackupPolicy) window() (from, to int, ok bool) {
	first, last, _ := strings.Cut(strings.ReplaceAll(b.Window, " ", ""), "-")
	from, to = minuteOfDay(fmt.Sprintf("%05s", first)), minuteOfDay(fmt.Sprintf("%05s", last))
	return from, to, from >= 0 && to >= 0 && from != to && from < 24*60
}

// TargetRPO is the policy's RPO, or twice the longest wait for a backup in the near future. Apply must never call it.
func (b *BackupPolicy) TargetRPO(now time.Time) time.Duration {
	if b.RPO > 0 {
		return b.RPO
	}
	const slots = 32
	var longest time.Duration
	schedule := b.Schedule()
	for i, at := 0, schedule.Last(now); i < slots && !at.IsZero(); i++ {
		next := schedule.Next(at)
		longest, at = max(longest, next.Sub(at)), next
	}
	if b.Window != "" {
		longest = max(longest, 24*time.Hour)
	}
	return 2 * longest
}

// RequiredPermissions implements Actor.
func (b *BackupPolicy) RequiredPermissions() []RequiredPermission {
	needs := []RequiredPermission{{Verb: "backup", Kind: KindVM, Tenant: b.Tenant}}
	if b.Retention() != (Retention{}) {
		needs = append(needs, RequiredPermission{Verb: "delete", Kind: KindBackup, Tenant: b.Tenant})
	}
	if b.Test != nil {
		needs = append(needs, RequiredPermission{Verb: "restore", Kind: KindBackup, Tenant: b.Tenant},
			RequiredPermission{Verb: "read", Kind: KindVM, Tenant: b.Tenant}, RequiredPermission{Verb: "create", Kind: KindVM, Tenant: b.Tenant})
	}
	return needs
}

// Validate implements Object.
func (b *BackupPolicy) Validate() error {
	var p problems
	b.check(&p, true)
	checkDescription(&p, b.Description)
	checkLabels(&p, "vms", b.VMs)
	checkVMNames(&p, "", b.VMNames, b.AllVMs || len(b.VMs) > 0)
	if b.AllVMs == (len(b.VMs) > 0) && !b.ByName() {
		_ = p.add("vms", "a policy needs either vms or all_vms").Allow(`vms = { tier = "gold" }, or all_vms = true`)
	}
	p.addErr(CheckName("store", b.Store))
	if b.CopyTo == b.Store && b.CopyTo != "" {
		_ = p.add("copy_to", "is the same as store").Allow("another store")
	} else if b.CopyTo != "" {
		p.addErr(CheckName("copy_to", b.CopyTo))
	}
	if (b.Every == 0) == (b.Cron == "") {
		_ = p.add("every_ns", "a policy needs either every or cron").Allow(`e.g. every = "24h"`)
	}
	if _, err := ParseCron(ExpandCron(b.Cron)); err != nil && b.Cron != "" {
		p.addErr(AsError(err))
	}
	checkZoneName(&p, "time_zone", b.TimeZone)
	if _, _, ok := b.window(); !ok && b.Window != "" {
		_ = p.add("window", "is %q", CleanText(b.Window, NameLengthMax)).Allow("two different times of day, e.g. 22:00-06:00")
	}
	checkBandwidth(&p, b.Bandwidth)
	if len(b.Adopts) > AdoptedPoliciesMax {
		_ = p.add("adopts", "has %d names", len(b.Adopts)).Allow("at most %d", AdoptedPoliciesMax)
	}
	for _, name := range b.Adopts {
		p.addErr(CheckName("adopts", name))
	}
	if err := b.Retention().Validate(); err != nil {
		p.addErr(AsError(err))
	}
	checkSpan(&p, "every_ns", b.Every, BackupEveryMin, BackupEveryMax)
	checkSpan(&p, "rpo_ns", b.RPO, BackupEveryMin, 2*BackupEveryMax)
	checkSpan(&p, "rto_ns", b.RTO, time.Second, BackupDeadline)
	checkSpan(&p, "anomaly_hold_ns", b.AnomalyHold, AnomalyHoldMin, AnomalyHoldMax)
	if b.Test != nil {
		checkSpan(&p, "test.every_ns", cmp.Or(b.Test.Every, -1), BackupEveryMin, BackupEveryMax)
	}
	return p.err()
}

func checkBandwidth(p *problems, bytes int64) {
	if bytes != 0 && bytes < BackupBandwidthMin {
		_ = p.add("bandwidth_bytes", "is %d bytes per second", bytes).Allow("at least 64 KiB, e.g. 50MiB")
	}
}
