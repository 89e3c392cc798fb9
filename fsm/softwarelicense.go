package fsm

import (
	"maps"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// The tables of guests' software licenses.
var (
	SoftwareLicenses = table[api.SoftwareLicense](api.KindSoftwareLicense)
	LicenseHolds     = table[api.LicenseHold]("license_hold", since[api.LicenseHold](2))
)

func checkSoftwareLicense(tx *Tx, before, after *api.SoftwareLicense) *api.Error {
	if after == nil {
		for _, hold := range slices.Collect(LicenseHolds.Prefix(tx, before.Name+".")) {
			LicenseHolds.delete(tx, hold.Name)
		}
	}
	return nil
}

// SoftwareLicenseExpiring reports whether the last day of a license ends within api.LicenseExpiryWarning, or has ended.
func SoftwareLicenseExpiring(l *api.SoftwareLicense, now time.Time) bool {
	day, err := time.Parse(time.DateOnly, l.Expires)
	return err == nil && day.AddDate(0, 0, 1).Sub(now) <= api.LicenseExpiryWarning
}

// HeldNodes lists the nodes that still count for a license because of reassign_after.
func HeldNodes(r Reader, l *api.SoftwareLicense, now time.Time) (nodes []string) {
	for hold := range LicenseHolds.Prefix(r, l.Name+".") {
		nodes = append(nodes, valueIf(now.Before(hold.Left.Add(l.ReassignAfter)), hold.Name[len(l.Name)+1:])...)
	}
	return nodes
}

// LicenseLoads returns the use of a license by node, without the VM whose ID is except. A migrating VM counts on both nodes.
func LicenseLoads(r Reader, l *api.SoftwareLicense, now time.Time, except string) map[string]api.LicenseLoad {
	loads := map[string]api.LicenseLoad{}
	for _, node := range HeldNodes(r, l, now) {
		loads[node] = api.LicenseLoad{Held: true}
	}
	for vm := range VMs.All(r) {
		if vm.ID == except || !l.Covers(vm.Labels) {
			continue
		}
		if i := Instances.Get(r, vm.ID); i != nil && i.Owner != "" {
			addLoad(loads, i.Owner, vm)
			if i.Migration != nil && l.CountsHosts() {
				addLoad(loads, i.Migration.To, vm)
			}
		}
	}
	return loads
}

func addLoad(loads map[string]api.LicenseLoad, node string, vm *api.VM) {
	load := loads[node]
	load.VMs, load.CPUs = load.VMs+1, load.CPUs+vm.CPUs
	loads[node] = load
}

// LicenseUnits is how many units of a license the loads need.
func LicenseUnits(r Reader, l *api.SoftwareLicense, loads map[string]api.LicenseLoad) int {
	count := 0
	for n := range Nodes.All(r) {
		count += l.Count(n, loads[n.Name])
	}
	return l.Units(count)
}

// checkLicensedNode refuses to put a VM on a node if that needs more of a software license than is owned and than is needed now.
// was and from are the VM and its node until now; from is empty if it has none. Only strict licenses refuse a failover.
func checkLicensedNode(tx *Tx, was, vm *api.VM, from, to string, failover bool) *api.Error {
	if SoftwareLicenses.Len(tx) == 0 {
		return nil
	}
	for l := range SoftwareLicenses.All(tx) {
		if !l.Covers(vm.Labels) || l.Enforce == api.EnforceReport || failover && l.Enforce != api.EnforceStrict {
			continue
		}
		counted := from != "" && l.Covers(was.Labels)
		if n := Nodes.Get(tx, to); n != nil && (!counted || from != to) && !api.MatchLabels(n.Labels, l.Nodes) {
			return api.Errorf(api.CodeConflict, "does not allow vm %s on node %s", vm.Name, to).On(api.KindSoftwareLicense, l.Name).
				Do("stop the VM and migrate it to a licensed node first")
		}
		before := LicenseLoads(tx, l, tx.Time, vm.ID)
		after := maps.Clone(before)
		if counted {
			addLoad(before, from, was)
			left := after[from]
			left.Held = left.Held || l.ReassignAfter > 0
			after[from] = left
		}
		addLoad(after, to, vm)
		if units := LicenseUnits(tx, l, after); units > l.Owned && units > LicenseUnits(tx, l, before) {
			return api.Errorf(api.CodeLimit, "vm %s on node %s would need %d units", vm.Name, to, units).On(api.KindSoftwareLicense, l.Name).
				Allow("%d", l.Owned).Do("see: debvisor software-license report")
		}
	}
	return nil
}

// checkLicensedEdits applies checkLicensedNode to placed VMs that were relabelled or given CPUs.
func checkLicensedEdits(tx *Tx) *api.Error {
	for i := 0; i < len(tx.changes) && SoftwareLicenses.Len(tx) > 0; i++ {
		before, after := sides[api.VM](tx.changes[i])
		if before == nil || after == nil || before.CPUs >= after.CPUs && api.MatchLabels(before.Labels, after.Labels) {
			continue
		}
		if placed := Instances.Get(tx, after.ID); placed != nil && placed.Owner != "" {
			nodes := []string{placed.Owner}
			if placed.Migration != nil {
				nodes = append(nodes, placed.Migration.To)
			}
			for _, node := range nodes {
				if err := checkLicensedNode(tx, before, after, node, node, false); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// holdLicenses runs after every accepted entry, and notes the live nodes that a licensed VM has left.
func holdLicenses(tx *Tx) {
	if SoftwareLicenses.Len(tx) == 0 {
		return
	}
	for _, c := range slices.Clone(tx.changes) {
		vm, _ := sides[api.VM](c)
		i, _ := sides[api.Instance](c)
		if i != nil {
			vm = formerRow(tx, VMs, i.VM)
		} else if vm != nil {
			i = formerRow(tx, Instances, vm.ID)
		}
		if vm == nil || i == nil || vm.ID != i.Name {
			continue
		}
		if n := Nodes.Get(tx, i.Owner); n == nil || n.Lease != api.NodeLive {
			continue
		}
		now, placed := first(VMs.By(tx, "id_of", vm.ID)), Instances.Get(tx, vm.ID)
		for l := range SoftwareLicenses.All(tx) {
			stays := now != nil && l.Covers(now.Labels) && placed != nil && placed.Owner == i.Owner
			if l.ReassignAfter > 0 && l.Covers(vm.Labels) && !stays {
				LicenseHolds.put(tx, api.LicenseHold{Meta: api.Meta{Name: l.Name + "." + i.Owner}, Left: tx.Time})
			}
		}
	}
}

// formerRow is a row as it was before the entry.
func formerRow[T any, P object[T]](tx *Tx, t Table[T, P], key string) *T {
	if at, ok := tx.changed(rowRef{t.kind, key}); ok {
		before, _ := sides[T](tx.changes[at])
		return before
	}
	return t.Get(tx, key)
}
