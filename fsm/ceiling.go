package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// vmCeiling has the limits of one VM that a user who is not limited to tenants has set. Its name is the VM's FirmwareKey, so it
// outlasts a rename, the trash, and every former definition.
type vmCeiling struct {
	api.Meta
	Limits []deviceCeiling `json:"limits"`
}

// Validate implements api.Object.
func (*vmCeiling) Validate() error { return nil }

type deviceCeiling struct {
	Rate   string `json:"rate"`
	Device string `json:"device,omitzero"`
	Max    int64  `json:"max,omitzero"` // 0: this device has no ceiling, although another one has
}

var vmCeilings = table[vmCeiling]("vm_ceiling", since[vmCeiling](Version7))

// of returns the ceiling of a device; 0: it has none. A device that was added or renamed later gets the highest ceiling of the
// others. c may be nil.
func (c *vmCeiling) of(l api.RateLimit) (most int64) {
	for _, have := range cmp.Or(c, &vmCeiling{}).Limits {
		if have.Rate == l.Rate && have.Device == l.Device {
			return have.Max
		}
		if have.Rate == l.Rate {
			most = max(most, have.Max)
		}
	}
	return most
}

// TenantCeiling is the lowest of each ceiling of a tenant and those above it; nil: they have none.
func TenantCeiling(r Reader, tenant string) *api.RateCeiling {
	var lowest api.RateCeiling
	for _, t := range Lineage(r, tenant) {
		c := cmp.Or(t.Ceiling, &api.RateCeiling{})
		lowest.ReadIOPSMax = api.LowerLimit(lowest.ReadIOPSMax, c.ReadIOPSMax)
		lowest.WriteIOPSMax = api.LowerLimit(lowest.WriteIOPSMax, c.WriteIOPSMax)
		lowest.ReadBytesPerSecondMax = api.LowerLimit(lowest.ReadBytesPerSecondMax, c.ReadBytesPerSecondMax)
		lowest.WriteBytesPerSecondMax = api.LowerLimit(lowest.WriteBytesPerSecondMax, c.WriteBytesPerSecondMax)
		lowest.NetworkBytesPerSecondMax = api.LowerLimit(lowest.NetworkBytesPerSecondMax, c.NetworkBytesPerSecondMax)
	}
	if lowest == (api.RateCeiling{}) {
		return nil
	}
	return &lowest
}

// Throttled returns a VM with the limits that its guest gets: its own, but none above its tenant's ceiling.
func Throttled(r Reader, vm *api.VM) *api.VM {
	tenant := TenantCeiling(r, vm.Tenant)
	if tenant == nil || !vm.Supports(api.CapIOLimits) {
		return vm
	}
	return vm.WithRateLimits(func(l api.RateLimit) int64 { return api.LowerLimit(l.Max, tenant.Of(l.Rate)) })
}

// inheritCeiling gives a VM that is restored from the backup of another one the ceilings that that one has now.
func inheritCeiling(tx *Tx, vm *api.VM, sourceID string) {
	if from := vmCeilings.Get(tx, api.Key(vm.Tenant, sourceID)); from != nil && vm.ID != sourceID {
		vmCeilings.put(tx, vmCeiling{Name: FirmwareKey(vm), Limits: from.Limits})
	}
}

// followCeilings records the limits that a provider sets, and keeps everybody else below them.
func followCeilings(tx *Tx, cmd *anyCommand) *api.Error {
	if tx.ClusterVersion() < Version7 {
		return nil
	}
	var former map[string]*api.VM // by ID, because a rename changes the key
	for _, c := range tx.changes {
		if before, _ := sides[api.VM](c); before != nil {
			if former == nil {
				former = map[string]*api.VM{}
			}
			former[before.ID] = before
		}
	}
	for _, c := range slices.Clone(tx.changes) {
		if before, after := sides[api.Tenant](c); before != nil && after != nil &&
			(before.Parent != after.Parent || !sameJSON(before.Ceiling, after.Ceiling)) {
			refreshGuests(tx, after.Name)
		}
		if item, _ := sides[api.TrashItem](c); item != nil && item.VM != nil {
			forgetCeiling(tx, item.VM)
		}
		if before, after := sides[api.VM](c); after != nil {
			if err := settleCeiling(tx, cmd, cmp.Or(former[after.ID], &api.VM{}), after); err != nil {
				return err.On(c.kind, c.key)
			}
		} else if before != nil {
			forgetCeiling(tx, before)
		}
	}
	return nil
}

func forgetCeiling(tx *Tx, vm *api.VM) {
	if first(VMs.By(tx, "id_of", vm.ID)) == nil && TrashOf(tx, api.KindVM, vm.Tenant, vm.ID) == nil {
		vmCeilings.delete(tx, FirmwareKey(vm))
	}
}

// refreshGuests gives a new revision to the VMs whose guests have to get other limits. It would start a guest that has stopped.
func refreshGuests(tx *Tx, tenant string) {
	for _, name := range Subtree(tx, tenant) {
		for _, vm := range slices.Collect(VMs.Prefix(tx, name+"/")) {
			if i := Instances.Get(tx, vm.ID); i != nil && i.Owner != "" && vm.On() && !stoppedItself(tx, vm) && vm.Modified < tx.Index {
				VMs.put(tx, *vm)
			}
		}
	}
}

func settleCeiling(tx *Tx, cmd *anyCommand, before, vm *api.VM) *api.Error {
	had := before.RateLimits()
	changed := slices.DeleteFunc(vm.RateLimits(), func(l api.RateLimit) bool {
		at := slices.IndexFunc(had, func(was api.RateLimit) bool { return was.Rate == l.Rate && was.Device == l.Device })
		return at >= 0 && had[at].Max == l.Max
	})
	edits := cmd.users && !bringsBack(cmd.op)
	switch {
	case edits && byTenantMember(tx):
		return checkBelowCeilings(tx, before, vm, changed)
	case len(changed) == 0:
	case (edits || cmd.op == "vm.revert") && !byTenantMember(tx) && PrincipalID(tx, tx.By) != "":
		recordCeiling(tx, vm, changed)
	default: // a former definition returns
		own := vmCeilings.Get(tx, FirmwareKey(vm))
		limited := vm.WithRateLimits(func(l api.RateLimit) int64 { return api.LowerLimit(l.Max, own.of(l)) })
		if own != nil && vm.Supports(api.CapIOLimits) && !sameJSON(limited, vm) {
			VMs.put(tx, *limited)
		}
	}
	return nil
}

func checkBelowCeilings(tx *Tx, before, vm *api.VM, changed []api.RateLimit) *api.Error {
	tenant, own := TenantCeiling(tx, vm.Tenant), vmCeilings.Get(tx, FirmwareKey(vm))
	if (tenant != nil || own != nil) && !vm.Supports(api.CapIOLimits) && (before.ID == "" || before.Supports(api.CapIOLimits)) {
		return api.Errorf(api.CodeForbidden, "%s cannot enforce the ceilings of disk and network rates", vm.HypervisorType()).
			At("hypervisor").Allow("%s", api.HypervisorKVM)
	}
	for _, l := range changed {
		lifted, most := l.Max == 0 && own.of(l) > 0, api.LowerLimit(own.of(l), tenant.Of(l.Rate))
		if lifted || most > 0 && l.Max > most {
			return api.Errorf(api.CodeForbidden, "needs a limit within its ceiling").At(l.Field).Allow("at most %s", l.Text(most)).
				Do("set a limit up to that, or ask an administrator")
		}
	}
	return nil
}

func recordCeiling(tx *Tx, vm *api.VM, changed []api.RateLimit) {
	have := vmCeilings.Get(tx, FirmwareKey(vm))
	row := vmCeiling{Name: FirmwareKey(vm)}
	limited := map[string]bool{} // by rate
	for _, l := range vm.RateLimits() {
		if !slices.Contains(changed, l) {
			l.Max = have.of(l)
		}
		row.Limits = append(row.Limits, deviceCeiling{l.Rate, l.Device, l.Max})
		limited[l.Rate] = limited[l.Rate] || l.Max > 0
	}
	row.Limits = slices.DeleteFunc(row.Limits, func(c deviceCeiling) bool { return !limited[c.Rate] })
	if len(row.Limits) == 0 {
		vmCeilings.delete(tx, row.Name)
		return
	}
	vmCeilings.put(tx, row)
}

// adoptCeilings turns the limits of earlier cluster versions into ceilings, because a provider may have set any of them.
func adoptCeilings(tx *Tx) {
	for _, vm := range slices.Collect(VMs.All(tx)) {
		recordCeiling(tx, vm, vm.RateLimits())
	}
}
