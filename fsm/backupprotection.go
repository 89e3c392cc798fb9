package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	changeSamples     = 30             // recent backups that give a VM's rate of change
	maintenanceAgeMax = 72 * time.Hour // of a store's last daily maintenance
)

// Protection judges backups. Conditions, the status, metrics and compliance reports all show its verdicts.
// It loads time zones, so Apply must never use it. It is for one goroutine.
type Protection struct {
	// These add what the state does not hold. Each is optional, and is set before the first verdict.
	MayBackUp func(*api.BackupPolicy, *api.VM) bool
	MayTest   func(*api.BackupPolicy, *api.Backup) bool
	Try       func(Entry) error      // the refusal that an entry would get
	Down      func(node string) bool // default: its lease is not live
	OnlyHost  func(*api.VM) string   // the node that has the disks and all their copies
	NoLeader  bool                   // so nothing probes the stores

	r        Reader
	now      time.Time
	policies PolicyIndex
	rpo      map[*api.BackupPolicy]time.Duration
	access   map[string]*storeAccess

	relatives func(*api.VM) []string
	alerting  map[[4]string]bool // by VM, code, policy and check; nil: not read yet
	tests     testQueue
}

// BackupVerdict says whether one promise about backups is kept.
type BackupVerdict struct {
	Code   string // of the condition
	Policy string // empty: it is about a store, or about manual work
	Check  string // of a VM: api.CheckBackup, api.CheckCopy or api.CheckRestoreTest
	State  string // of the condition
	Reason string // that of a VM does not name it
	Next   string // command, without the program's name and the tenant
	At     time.Time
	Cause  string // the store that explains a VM's verdict, or the node that explains a store's
	// Inherited marks a failure of a VM that only repeats that of its store.
	Inherited bool
	Manual    string // what a person does before Next
	Inspects  bool   // Next only shows more, and repairs nothing
	// Unbooted is the backup whose restore test has passed without a sign of life from the guest.
	Unbooted string
	// Command is the value that Next was written from; nil if the state is ok.
	Command *cmdline.Command
}

func (v BackupVerdict) ok(reason string) BackupVerdict {
	v = v.with(api.ConditionOK, reason, cmdline.Command{})
	v.Command = nil
	return v
}

func (v BackupVerdict) failing(reason string, next cmdline.Command) BackupVerdict {
	return v.with(api.ConditionFailing, reason, next)
}

func (v BackupVerdict) unknown(reason string, next cmdline.Command) BackupVerdict {
	return v.with(api.ConditionUnknown, reason, next)
}

// after adds a manual step before the command.
func (v BackupVerdict) after(manual string) BackupVerdict {
	v.Manual = manual
	return v
}

// inspecting marks the command as one that only shows more.
func (v BackupVerdict) inspecting() BackupVerdict {
	v.Inspects = true
	return v
}

func (v BackupVerdict) with(state, reason string, next cmdline.Command) BackupVerdict {
	v.State = state
	v.Reason = reason
	v.Next = cmdline.Quote(next.Words...)
	v.Command = &next
	return v
}

// NewProtection returns a Protection for one state and time.
func NewProtection(r Reader, now time.Time) *Protection {
	return &Protection{r: r, now: now, policies: NewPolicyIndex(r), rpo: map[*api.BackupPolicy]time.Duration{},
		access: map[string]*storeAccess{}, relatives: BackupRelatives(r),
		tests: testQueue{tries: map[*api.BackupPolicy]int{}, quota: map[*api.BackupPolicy]string{}}}
}

// Of says how well a VM is protected. Of several policies, it shows the strictest targets and the worst verdict.
func (p *Protection) Of(vm *api.VM) api.VMBackupStatus {
	s, _ := p.Explain(vm)
	return s
}

// Explain returns the result of Of, and the verdicts that it sums up.
func (p *Protection) Explain(vm *api.VM) (api.VMBackupStatus, []BackupVerdict) {
	j := p.judge(vm)
	s := api.VMBackupStatus{Tenant: vm.Tenant, VM: vm.Name, ExcludedFrom: p.excluding(vm), ExcludedDisks: vm.ExcludedDisks()}
	for _, policy := range j.allowed {
		rpo := p.targetRPO(policy)
		s.Policies = append(s.Policies, policy.Name)
		s.RPO = min(cmp.Or(s.RPO, rpo), rpo)
		s.RTO = min(cmp.Or(s.RTO, policy.RTO), cmp.Or(policy.RTO, s.RTO))
	}
	if tested := j.lastTested(""); tested != nil {
		s.Test = tested.Test
	}
	if newest := j.newest(func(b *api.Backup) bool { return j.descent.protects(b) && !p.accessTo(b.Store).lost }); newest != nil {
		s.Newest = newest.Name
		s.NewestAt = newest.Time
		s.DailyChange = dailyChange(j.own, newest.Store)
	}
	s.Protection, s.Reason = j.summary(&s)
	if s.Protection == api.ProtectionOK && p.OnlyHost != nil {
		if host := p.OnlyHost(vm); host != "" {
			s.Protection = api.ProtectionAtRisk
			s.Reason = "all copies are on node " + host
		}
	}
	return s, j.verdicts
}

// Verdicts judges each promise that was made for a VM.
func (p *Protection) Verdicts(vm *api.VM) []BackupVerdict { return p.judge(vm).verdicts }

// Uncovered reports whether a VM has disks, and is neither covered by a policy nor excluded on purpose.
func (p *Protection) Uncovered(vm *api.VM) bool {
	return len(vm.Disks) > 0 && !slices.Contains(vm.ExcludeFromBackup, api.AllPolicies) &&
		len(p.policies.Covering(Selectable(p.r, vm))) == 0 && len(p.excluding(vm)) == 0
}

func (j *vmJudgment) summary(s *api.VMBackupStatus) (protection, reason string) {
	var failures, doubts []string
	overdue := false
	for _, v := range j.verdicts {
		switch v.State {
		case api.ConditionFailing:
			failures = append(failures, v.Reason)
			overdue = overdue || v.Code == api.EventBackupOverdue
		case api.ConditionUnknown:
			doubts = append(doubts, v.Reason)
		}
	}
	reason = cmp.Or(strings.Join(slices.Compact(failures), "; "), cmp.Or(doubts...))
	switch {
	case len(s.Policies) == 0 && len(s.ExcludedFrom) > 0:
		return api.ProtectionNone, cmp.Or(reason, "it is excluded from policy "+strings.Join(s.ExcludedFrom, ", "))
	case len(s.Policies) == 0:
		return api.ProtectionNone, cmp.Or(reason, "no policy covers it")
	case s.Newest == "":
		return api.ProtectionNone, reason
	case overdue:
		return api.ProtectionOverdue, reason
	case reason != "":
		return api.ProtectionAtRisk, reason
	case j.nearRPO:
		return api.ProtectionAtRisk, "its newest backup is close to the RPO"
	}
	return api.ProtectionOK, ""
}

func dailyChange(backups []*api.Backup, store string) int64 {
	series := slices.DeleteFunc(slices.Clone(backups), func(b *api.Backup) bool { return !b.Good() || b.Store != store })
	last := min(len(series), changeSamples) - 1
	var changed int64
	for _, b := range series[:last] {
		changed += b.NewBytes
	}
	span := series[0].Time.Sub(series[last].Time)
	if span < api.BackupEveryMin {
		return 0
	}
	return int64(float64(changed) * 24 / span.Hours())
}

// excluding names the policies that would cover a VM if it were not excluded.
func (p *Protection) excluding(vm *api.VM) (names []string) {
	if len(vm.ExcludeFromBackup) == 0 {
		return nil
	}
	for _, policy := range p.policies.Covering(&api.VM{Meta: Selectable(p.r, vm).Meta}) {
		if vm.ExcludedFrom(policy.Name) {
			names = append(names, policy.Name)
		}
	}
	return names
}

func (p *Protection) targetRPO(policy *api.BackupPolicy) time.Duration {
	if p.rpo[policy] == 0 {
		p.rpo[policy] = policy.TargetRPO(p.now)
	}
	return p.rpo[policy]
}

// backupsOf lists the backups of a VM, newest first. Those of a former ID go to the VM that was restored from them.
func (p *Protection) backupsOf(vm *api.VM) []*api.Backup {
	own := BackupsOf(p.r, vm.Tenant, vm.ID)
	for _, id := range p.relatives(vm) {
		if first(VMs.By(p.r, IndexObjectID, id)) != nil {
			continue
		}
		orphans := slices.DeleteFunc(BackupsOf(p.r, vm.Tenant, id), func(b *api.Backup) bool {
			return b.State != api.BackupReady || b.Plan != ""
		})
		if len(orphans) == 0 {
			continue
		}
		if successor := VMOfBackup(p.r, orphans[0]); successor != nil && successor.ID == vm.ID {
			own = append(own, orphans...)
			slices.SortFunc(own, newestBackupFirst)
		}
	}
	return own
}

// testing reports whether a restore test uses up quota of a tenant, or just has.
func (p *Protection) testing(tenant string) bool {
	if p.tests.busy != nil {
		return p.tests.busy[tenant]
	}
	p.tests.busy = map[string]bool{}
	testedAt := catalogOf(p.r).testedAt
	for vm := range VMs.All(p.r) {
		if p.now.Sub(testedAt[vm.Tenant]) < testStartGrace || vm.Labels[api.LabelRestoreTest] != "" && IsTestVM(p.r, vm) {
			p.tests.busy[vm.Tenant] = true
		}
	}
	return p.tests.busy[tenant]
}

func (p *Protection) readAlerts() {
	p.alerting = map[[4]string]bool{}
	for a := range Alerts.Ordered(p.r, "firing") {
		if a.Kind == api.KindVM && a.Labels["check"] != "" {
			p.alerting[[4]string{a.Object, a.Labels["event"], a.Labels["policy"], a.Labels["check"]}] = true
		}
	}
}

// storeAccess says whether the backups in a store can be read.
type storeAccess struct {
	problem  string // empty: they can
	lost     bool   // the problem is certain
	cutOff   bool   // its node is gone, and no other has used it since
	readOnly bool
	downNode string
}

func (p *Protection) accessTo(store string) *storeAccess {
	if known := p.access[store]; known != nil {
		return known
	}
	state := BackupStoreStates.Get(p.r, store)
	a := &storeAccess{readOnly: state.Generation > 0 && state.Epoch == 0}
	p.access[store] = a
	node := Nodes.Get(p.r, state.Node)
	if node != nil && BackupStores.Get(p.r, store).Directory() && p.down(node) {
		a.downNode = node.Name
	}
	subject := "backup store " + store
	switch {
	case state.Outage != "" || state.Generation == 0 && state.Error != "":
		a.problem = subject + " is unavailable"
		a.lost = true
	case a.downNode != "" && !p.usedWithout(node, store) || p.nodeRemoved(state): // other nodes may have the directory too
		a.problem = "the node of " + subject + " is unreachable"
		a.cutOff = true
	case state.Error != "" && p.r.ClusterVersion() < VersionStoreReports: // an outage looks like any other failure
		a.problem = "the maintenance of " + subject + " failed"
	case p.NoLeader:
		a.problem = subject + " is not being checked, because the cluster has no leader"
	}
	return a
}

// usedWithout reports whether a backup or maintenance has succeeded since the store's node lost its lease.
func (p *Protection) usedWithout(node *api.Node, store string) bool {
	if node.Lease == api.NodeLive {
		return false
	}
	for t := range Tasks.By(p.r, "object", api.KindBackupStore+"/"+store) {
		if t.State == api.TaskDone && t.Created > node.Modified {
			return true
		}
	}
	for b := range Backups.By(p.r, "store", store) {
		if b.Good() && b.Created > node.Modified {
			return true
		}
	}
	return false
}

func (p *Protection) down(node *api.Node) bool {
	if p.Down != nil {
		return p.Down(node.Name)
	}
	return node.Lease != api.NodeLive
}

func (p *Protection) nodeRemoved(state *api.BackupStoreState) bool {
	return state.Node != "" && Nodes.Get(p.r, state.Node) == nil && BackupStores.Get(p.r, state.Name).Directory()
}

// Store sums up a store, and says whether it works.
func (p *Protection) Store(state *api.BackupStoreState) (api.StoreBackupStatus, BackupVerdict) {
	s := storeSize(p.r, state, p.now)
	v := p.judgeStore(state, s.Damaged)
	s.State = state.TextFor(v.State)
	if v.State == api.ConditionFailing {
		s.Error = v.Reason
	}
	return s, v
}

func (p *Protection) judgeStore(state *api.BackupStoreState, damaged int) BackupVerdict {
	access := p.accessTo(state.Name)
	v := BackupVerdict{Code: api.EventBackupFailed, At: p.now, Cause: access.downNode}
	subject := "backup store " + state.Name
	check := cmdline.CheckStore(state.Name)
	ifDestroyed := " If its data is permanently lost, provide an empty directory or bucket in its place, and then run: " +
		cmdline.New("backup-store reset %s", state.Name).String()
	if p.r.ClusterVersion() < Version6 || BackupStores.Get(p.r, state.Name).ForStandbys() {
		ifDestroyed = " If its data is permanently lost, move its policies to another store instead, back up their VMs, and then see: " +
			cmdline.New("backup-store delete %s --plan", state.Name).String()
	}
	used := slices.ContainsFunc(slices.Collect(BackupPolicies.All(p.r)), func(b *api.BackupPolicy) bool {
		return !b.Disabled && (b.Store == state.Name || b.CopyTo == state.Name)
	})
	switch maintained := laterOf(state.MaintainedAt, state.CreatedAt); {
	case p.nodeRemoved(state):
		return v.failing(subject+" is on node "+state.Node+", which was removed",
			cmdline.New("backup-store set %s --node NODE", state.Name)).
			after("Make the store's directory available on another node." + ifDestroyed)
	case access.downNode != "":
		return v.failing(subject+" is on node "+state.Node+", which is unreachable", cmdline.New("why node/%s", state.Node)).inspecting()
	case state.Outage != "":
		return v.failing(subject+" is unavailable: "+state.Outage, check).
			after("Mount the store's directory again, or restore the access to its bucket." + ifDestroyed)
	case state.Error != "":
		v.At = state.FailedAt
		if state.Writable() {
			check = cmdline.CollectGarbage(state.Name)
		}
		return v.failing("the maintenance of "+subject+" failed: "+state.Error, check).
			after("Fix the cause of the error in the store.")
	case access.readOnly && used:
		return v.failing(subject+" is read-only, but a policy writes to it",
			cmdline.New("backup-store attach %s --recovery-key FILE --take-over", state.Name)).
			after("Make sure that no other cluster writes to the store any more.")
	case damaged > 0:
		return v.failing(fmt.Sprintf("%s has damaged backups: %d", subject, damaged),
			cmdline.New("backup list --all-tenants")).inspecting().
			after("Check the store's disks and back up the affected VMs again. Only then delete the backups that stay damaged.")
	case p.now.Sub(maintained) > maintenanceAgeMax:
		return v.failing(subject+" has had no daily maintenance since "+maintained.UTC().Format(time.RFC3339),
			cmdline.New("task list")).inspecting().
			after("Find the store's unfinished task, and repair the node or storage that it waits for.")
	case state.Generation == 0:
		return v.unknown(subject+" is not open yet", check)
	case access.problem != "":
		return v.unknown(access.problem, cmdline.New("cluster status")).inspecting()
	}
	return v.ok(subject + " is available")
}

func laterOf(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}
