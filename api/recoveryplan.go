package api

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"
)

// KindRecoveryPlan is the kind of RecoveryPlan.
const KindRecoveryPlan = "recovery_plan"

// TaskReplicate waits until every target of a recovery plan has a point that is newer than the task.
const TaskReplicate = "recovery_plan.sync"

var recoveryPlanKind = describe[RecoveryPlan](Kind{Name: KindRecoveryPlan, Plural: "recovery_plans", UserEdits: true, TenantScope: true,
	Access: AccessInfrastructure, Since: 2}, TaskVerb{Name: TaskReplicate, Text: "the replication", Kind: KindRecoveryPlan,
	At: TaskAtLeader, Deadline: BackupDeadline, DeadlineMax: BackupDeadline}).selects("selector").owned()

// The strategies of a recovery plan.
const (
	PlanGraceful  = "graceful"  // only without loss, so never by force
	PlanManual    = "manual"    // without loss while the owner answers; otherwise by force
	PlanAutomatic = "automatic" // as manual, and the target takes over by itself when it and the witness lose the owner
	PlanCascading = "cascading" // as manual, to the first target that is healthy, has a point and has room
)

// Limits and defaults of recovery plans.
const (
	RecoveryPlansMax    = 256
	PlanVMsMax          = 200
	PlanTargetsMax      = 4
	PlanStepsMax        = 16
	PlanMappingsMax     = 64 // of pools, and of networks
	RPOMin              = time.Minute
	RPOMax              = 7 * 24 * time.Hour
	RPODefault          = 5 * time.Minute
	PointsDefault       = 12
	PointsMax           = 100 // by one keep rule
	HourlyPointsDefault = 24
	DailyPointsDefault  = 7
	BootWaitDefault     = 10 * time.Minute
	BootWaitMax         = 6 * time.Hour
	PlanTestEveryMin    = time.Hour
)

// RecoveryPlan replicates VMs to other regions, and says how they start there.
type RecoveryPlan struct {
	Meta
	Description string            `json:"description,omitzero"`
	VMs         []string          `json:"vms,omitzero" refers:"vm"` // names
	Selector    map[string]string `json:"selector,omitzero"`        // labels that select VMs, instead of vms
	To          []string          `json:"to" refers:"region"`       // regions, in order of preference

	RPO       time.Duration `json:"rpo_ns,omitzero"`          // maximum age of the newest recovery point; default 5m
	Keep      int           `json:"keep,omitzero"`            // newest recovery points to keep; default 12
	Bandwidth int64         `json:"bandwidth_bytes,omitzero"` // per second and VM; default: no limit

	// keep the newest point of each of the last N hours; default 24
	KeepHourly int `json:"keep_hourly,omitzero" since:"3"`
	// keep the newest point of each of the last N days; default 7
	KeepDaily   int `json:"keep_daily,omitzero" since:"3"`
	KeepWeekly  int `json:"keep_weekly,omitzero" since:"3"`  // keep the newest point of each of the last N weeks
	KeepMonthly int `json:"keep_monthly,omitzero" since:"3"` // keep the newest point of each of the last N months

	Strategy string `json:"strategy,omitzero"`                // graceful, manual (default), automatic or cascading
	Witness  string `json:"witness,omitzero" refers:"region"` // third region, for the automatic strategy
	// an automatic failover that would lose more waits for a person; default: twice rpo
	MaxLoss time.Duration `json:"max_loss_ns,omitzero"`

	Pools    map[string]string `json:"pools,omitzero" keys:"pool"` // the target's pool for each pool; default: the same name, or else local
	Networks []NetworkMapping  `json:"networks,omitzero" hcl:"network"`
	Steps    []BootStep        `json:"steps,omitzero" hcl:"step"` // VMs start in this order, those without a step last; they stop in reverse
	Hook     *FailoverHook     `json:"hook,omitzero"`
	Test     *FailoverTestRule `json:"test,omitzero"`
}

// NetworkMapping moves interfaces to another network at the target. Addresses keep their host part.
type NetworkMapping struct {
	Name    string            `json:"name" hcl:"label" refers:"network"`
	To      string            `json:"to,omitzero"`      // default: the same name
	Subnets map[string]string `json:"subnets,omitzero"` // the target's subnet for each subnet, of the same size
}

// BootStep is a group of VMs that start together.
type BootStep struct {
	Name    string        `json:"name" hcl:"label"`
	VMs     []string      `json:"vms" refers:"vm"`
	Wait    string        `json:"wait,omitzero"`       // before the next step: running (default), agent, or tcp:PORT
	Timeout time.Duration `json:"timeout_ns,omitzero"` // of that wait; default 10m
}

// Port is the TCP port that the step waits for; 0: none.
func (s *BootStep) Port() int {
	text, ok := strings.CutPrefix(s.Wait, "tcp:")
	port, err := strconv.ParseUint(text, 10, 16)
	if !ok || err != nil {
		return 0
	}
	return int(port)
}

// FailoverHook is called after a failover with the VMs' new addresses, e.g. to update DNS.
type FailoverHook struct {
	URL      string `json:"url" hide:"path"`        // https
	SignWith string `json:"sign_with" hcl:"secret"` // secret of the tenant that signs the call
}

// FailoverTestRule schedules test failovers.
type FailoverTestRule struct {
	Every time.Duration `json:"every_ns"`
}

// RPOLimit is the RPO with its default.
func (p *RecoveryPlan) RPOLimit() time.Duration { return cmp.Or(p.RPO, RPODefault) }

// LossLimit is MaxLoss with its default.
func (p *RecoveryPlan) LossLimit() time.Duration { return cmp.Or(p.MaxLoss, 2*p.RPOLimit()) }

// Thins reports whether the plan sets a keep rule for hours, days, weeks or months.
func (p *RecoveryPlan) Thins() bool {
	return cmp.Or(p.KeepHourly, p.KeepDaily, p.KeepWeekly, p.KeepMonthly) != 0
}

// Retention returns the plan's keep rules with their defaults, as a target at cluster version 7 applies them.
func (p *RecoveryPlan) Retention() Retention {
	return Retention{Last: cmp.Or(p.Keep, PointsDefault), Hourly: cmp.Or(p.KeepHourly, HourlyPointsDefault),
		Daily: cmp.Or(p.KeepDaily, DailyPointsDefault), Weekly: p.KeepWeekly, Monthly: p.KeepMonthly}
}

// Covers reports whether the plan selects a VM of its tenant.
func (p *RecoveryPlan) Covers(vm *VM) bool {
	return slices.Contains(p.VMs, vm.Name) || len(p.Selector) > 0 && MatchLabels(vm.Labels, p.Selector) && !vm.Temporary()
}

// StepOf is the position of a VM's step. It is len(p.Steps) for a VM without one.
func (p *RecoveryPlan) StepOf(vm string) int {
	if i := slices.IndexFunc(p.Steps, func(s BootStep) bool { return slices.Contains(s.VMs, vm) }); i >= 0 {
		return i
	}
	return len(p.Steps)
}

// Step is the step at a position, which may be that of the VMs without one.
func (p *RecoveryPlan) Step(i int) BootStep {
	if i < len(p.Steps) {
		return p.Steps[i]
	}
	return BootStep{}
}

// MapNIC returns an interface as it is at the target.
func (p *RecoveryPlan) MapNIC(n NIC) NIC {
	i := slices.IndexFunc(p.Networks, func(m NetworkMapping) bool { return m.Name == n.Network })
	if i < 0 {
		return n
	}
	m := p.Networks[i]
	n.Network, n.Addresses = cmp.Or(m.To, m.Name), slices.Clone(n.Addresses)
	for at, text := range n.Addresses {
		ip, _ := netip.ParseAddr(text)
		for _, from := range slices.Sorted(maps.Keys(m.Subnets)) {
			if subnet, err := netip.ParsePrefix(from); err == nil && subnet.Contains(ip) {
				to, _ := netip.ParsePrefix(m.Subnets[from])
				n.Addresses[at] = MoveAddress(ip, to).String()
				break
			}
		}
	}
	return n
}

// MoveAddress puts the host part of an address into a subnet of the same family.
func MoveAddress(ip netip.Addr, to netip.Prefix) netip.Addr {
	raw, base := ip.AsSlice(), to.Masked().Addr().AsSlice()
	for i := range min(len(raw), len(base)) {
		raw[i] = base[i] | raw[i]&(0xff>>min(8, max(0, to.Bits()-8*i)))
	}
	moved, _ := netip.AddrFromSlice(raw)
	return moved
}

// Reversed is the plan as its target keeps it, for the way back to the region of that name. Failback is never automatic.
func (p *RecoveryPlan) Reversed(region string) RecoveryPlan {
	invert := func(m map[string]string) (out map[string]string) {
		for _, k := range slices.Backward(slices.Sorted(maps.Keys(m))) {
			if out == nil {
				out = map[string]string{}
			}
			out[m[k]] = k
		}
		return out
	}
	back := *p
	back.Meta = Meta{Tenant: p.Tenant, Name: p.Name}
	back.To, back.Witness, back.Pools, back.Networks = []string{region}, "", invert(p.Pools), nil
	if back.Strategy != PlanGraceful {
		back.Strategy = ""
	}
	for _, m := range p.Networks {
		r := NetworkMapping{Name: m.Name, Subnets: invert(m.Subnets)}
		if m.To != "" {
			r.Name, r.To = m.To, m.Name
		}
		back.Networks = append(back.Networks, r)
	}
	return back
}

// RequiredPermissions implements Actor: a plan copies the disks of its VMs out of the cluster, and stops and starts them.
func (p *RecoveryPlan) RequiredPermissions() (needs []RequiredPermission) {
	for _, verb := range []string{"update", "backup", "stop", "start"} {
		needs = append(needs, RequiredPermission{Verb: verb, Kind: KindVM, Tenant: p.Tenant})
	}
	return needs
}

// Validate implements Object.
func (p *RecoveryPlan) Validate() error { return p.validateWith(problems{}) }

func (p *RecoveryPlan) validateWith(e problems) error {
	p.check(&e, true)
	checkDescription(&e, p.Description)
	checkNames(&e, "vms", p.VMs, PlanVMsMax)
	checkLabels(&e, "selector", p.Selector)
	if (len(p.VMs) == 0) == (len(p.Selector) == 0) {
		_ = e.add("vms", "the plan must select its VMs in one way").Allow("either vms or selector")
	}
	if checkNames(&e, "to", p.To, PlanTargetsMax); len(p.To) == 0 {
		_ = e.add("to", "is missing").Allow("1 to %d regions", PlanTargetsMax)
	}
	checkSpan(&e, "rpo", p.RPO, RPOMin, RPOMax)
	checkSpan(&e, "max_loss", p.MaxLoss, RPOMin, 2*RPOMax)
	checkBandwidth(&e, p.Bandwidth)
	if p.Keep < 0 || p.Keep > PointsMax {
		_ = e.add("keep", "is %d", p.Keep).Allow("1 to %d", PointsMax)
	}
	for _, rule := range p.Retention().keeps() {
		if rule.period != nil && (rule.count < 0 || rule.count > PointsMax) {
			_ = e.add(rule.field, "is %d", rule.count).Allow("0 to %d", PointsMax)
		}
	}
	checkOneOf(&e, "strategy", p.Strategy, "", PlanGraceful, PlanManual, PlanAutomatic, PlanCascading)
	switch automatic := p.Strategy == PlanAutomatic; {
	case automatic && (len(p.To) != 1 || p.Witness == "" || p.Witness == p.To[0]):
		_ = e.add("witness", "an automatic plan needs one target, and a third region as its witness")
	case !automatic && p.Witness != "":
		_ = e.add("witness", "is only for the automatic strategy")
	}
	p.checkMappings(&e)
	p.checkSteps(&e)
	if p.Hook != nil {
		checkHTTPS(&e, "hook.url", p.Hook.URL)
		if _, external := AsStoredSecret(p.Hook.SignWith); external && e.clusterSecretsOnly || p.Hook.SignWith == "" {
			_ = e.add("hook.sign_with", "must name a secret of the cluster")
		}
	}
	if p.Test != nil {
		checkSpan(&e, "test.every", cmp.Or(p.Test.Every, -1), PlanTestEveryMin, BackupEveryMax)
	}
	return e.err()
}

// checkNames accepts a limited number of different names.
func checkNames(p *problems, field string, names []string, most int) {
	if len(names) > most {
		_ = p.add(field, "has %d entries", len(names)).Allow("at most %d", most)
		return
	}
	for i, name := range names {
		if p.addErr(CheckName(field, name)); slices.Contains(names[:i], name) {
			_ = p.add(field, "has %q twice", CleanText(name, NameLengthMax)).Allow("each once")
		}
	}
}

func (p *RecoveryPlan) checkMappings(e *problems) {
	checkNames(e, "pools", slices.Sorted(maps.Keys(p.Pools)), PlanMappingsMax)
	for _, pool := range slices.Sorted(maps.Values(p.Pools)) {
		e.addErr(CheckName("pools", pool))
	}
	var from, to []string
	for _, m := range p.Networks {
		from, to = append(from, m.Name), append(to, cmp.Or(m.To, m.Name))
		if len(m.Subnets) > SubnetsMax {
			_ = e.add("networks.subnets", "has %d entries", len(m.Subnets)).Allow("at most %d", SubnetsMax)
			continue
		}
		for _, text := range slices.Sorted(maps.Keys(m.Subnets)) {
			a, errA := netip.ParsePrefix(text)
			b, errB := netip.ParsePrefix(m.Subnets[text])
			if errA != nil || errB != nil || a.Bits() != b.Bits() || a.Addr().Is4() != b.Addr().Is4() {
				_ = e.add("networks.subnets", "maps %q to %q", CleanText(text, NameLengthMax), CleanText(m.Subnets[text], NameLengthMax)).
					Allow(`two subnets of the same size, e.g. "10.1.0.0/24" = "10.2.0.0/24"`)
			}
		}
	}
	checkNames(e, "networks.name", from, PlanMappingsMax)
	checkNames(e, "networks.to", to, PlanMappingsMax) // or a failback could not tell them apart
}

func (p *RecoveryPlan) checkSteps(e *problems) {
	var names, vms []string
	for _, s := range p.Steps {
		names, vms = append(names, s.Name), append(vms, s.VMs...)
		if s.Port() == 0 && !slices.Contains([]string{"", "running", "agent"}, s.Wait) {
			_ = e.add("steps.wait", "is %q", CleanText(s.Wait, NameLengthMax)).Allow("running, agent, or tcp:PORT")
		}
		checkSpan(e, "steps.timeout", s.Timeout, time.Second, BootWaitMax)
		if i := slices.IndexFunc(s.VMs, func(vm string) bool { return !slices.Contains(p.VMs, vm) }); i >= 0 && len(p.VMs) > 0 {
			_ = e.add("steps.vms", "has %q, which is not in vms", CleanText(s.VMs[i], NameLengthMax))
		}
	}
	checkNames(e, "steps.name", names, PlanStepsMax)
	checkNames(e, "steps.vms", vms, PlanVMsMax)
}
