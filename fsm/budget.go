package fsm

import (
	"cmp"
	"encoding/json"
	"maps"
	"math/big"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Budgets is the table of api.Budget.
var Budgets = table[api.Budget](api.KindBudget)

// checkNewUse runs at the end of a user's entry. Budgets and licenses never refuse a restore, but what a revert
// changes beside restoring is an edit.
func checkNewUse(tx *Tx, op string) *api.Error {
	if tx.ClusterVersion() == VersionMin {
		return nil
	}
	if err := checkCurrencies(tx); err != nil {
		return err
	}
	if op == "vm.revert" && tx.ClusterVersion() >= 3 {
		return checkNewUse(withoutRestored(tx), api.KindVM+".put")
	}
	if op == "trash.restore" || op == "backup.restore" || op == "vm.revert" {
		return nil
	}
	if err := checkCompliance(tx, op); err != nil {
		return err
	}
	if err := checkBudgets(tx); err != nil {
		return err
	}
	if err := checkLicensed(tx); err != nil {
		return err
	}
	return checkLicensedEdits(tx)
}

// withoutRestored returns tx, for reading only, as if what it took from the trash had never been deleted.
func withoutRestored(tx *Tx) *Tx {
	var restored []*api.TrashItem
	for _, c := range tx.changes {
		if item, after := sides[api.TrashItem](c); item != nil && after == nil {
			restored = append(restored, item)
		}
	}
	edit := *tx
	edit.changes = slices.Clone(tx.changes)
	for i, c := range tx.changes {
		_, vm := sides[api.VM](c)
		_, volume := sides[api.Volume](c)
		_, snapshot := sides[api.Snapshot](c)
		for _, item := range restored {
			switch {
			case vm != nil && item.VM != nil && item.OfID == vm.ID:
				edit.changes[i].before = &row[api.VM]{value: *item.VM}
			case volume != nil && (item.OfID == volume.ID || item.Empty && item.Of == volume.Name), // an empty one gets a new ID
				snapshot != nil && item.OfID == snapshot.VMID:
				edit.changes[i].after = nil
			}
		}
	}
	return &edit
}

// BudgetLeft is a budget less the monthly cost of its tenant and those below it, in millionths. See MonthlyCost.
func BudgetLeft(r Reader, b *api.Budget, at time.Time, allRunning bool) *big.Int {
	left := big.NewInt(api.Millionths(b.Month))
	for _, tenant := range Subtree(r, b.Tenant) {
		left.Sub(left, MonthlyCost(r, tenant, at, allRunning))
	}
	return left
}

// checkBudgets refuses an entry whose VMs and volumes raise the monthly cost above a budget. Every VM counts as running, so
// starting one is never refused.
func checkBudgets(tx *Tx) *api.Error {
	if Budgets.Len(tx) == 0 {
		return nil
	}
	type growth struct {
		cost, later big.Int // later is the part of cost that a task will bring
		unsized     string  // a new volume whose cost is unknown
	}
	grown := map[string]*growth{} // by tenant, with those below it
	for _, c := range tx.changes {
		tenant, _ := api.SplitKey(c.key)
		cost, later, unsized := rowCost(tx, c.after), new(big.Int), ""
		if before, task := sides[api.Task](c); before == nil && task != nil {
			if task.Verb == api.TaskTestBackup { // a restore
				return nil
			}
			tenant, later = task.Tenant, MoveCost(tx, task, tx.Time)
		}
		if before, v := sides[api.Volume](c); before == nil && v != nil && BilledBytes(tx, v) == 0 &&
			diskCost(tx, v, v.Pool, api.TiB, tx.Time).Sign() > 0 {
			unsized = c.key
		}
		cost.Sub(cost, rowCost(tx, c.before)).Add(cost, later)
		for _, t := range Lineage(tx, tenant) {
			g := cmp.Or(grown[t.Name], &growth{})
			g.cost.Add(&g.cost, cost)
			g.later.Add(&g.later, later)
			g.unsized, grown[t.Name] = cmp.Or(g.unsized, unsized), g
		}
	}
	for _, tenant := range slices.Sorted(maps.Keys(grown)) {
		for b := range Budgets.Prefix(tx, tenant+"/") {
			switch g := grown[tenant]; {
			case b.Then != api.BudgetRefuseGrowth:
			case g.unsized != "":
				return api.Invalid("size_bytes", "is missing, and budget %s/%s counts it", tenant, b.Name).On(api.KindVolume, g.unsized).
					Do("give the size, at least that of the image")
			case g.cost.Sign() > 0:
				if over := new(big.Int).Sub(&g.later, BudgetLeft(tx, b, tx.Time, true)); over.Sign() > 0 {
					currency := cmp.Or(Currencies(tx, Subtree(tx, tenant))...)
					return api.Errorf(api.CodeLimit, "the change would exceed it by %s %s a month", api.FormatAmount(over), currency).
						On(api.KindBudget, api.Key(tenant, b.Name)).Allow("%s %s a month with all VMs running", b.Month, currency).
						Do("delete or shrink something, or raise the budget; see: debvisor budget status --tenant %s", tenant)
				}
			}
		}
	}
	return nil
}

// rowCost is the monthly cost of a running VM without its volumes, or of a volume.
func rowCost(tx *Tx, side anyRow) *big.Int {
	switch r := side.(type) {
	case *row[api.VM]:
		f := api.Footprint{VMs: 1, CPUs: int64(r.value.CPUs), MemoryBytes: r.value.MostMemory()}
		return RateOf(tx, r.value.Tenant, tx.Time).Monthly(&f, true)
	case *row[api.Volume]:
		return diskCost(tx, &r.value, r.value.Pool, BilledBytes(tx, &r.value), tx.Time)
	}
	return new(big.Int)
}

func diskCost(r Reader, v *api.Volume, pool string, bytes int64, at time.Time) *big.Int {
	return RateOf(r, v.Tenant, at).Monthly(&api.Footprint{Disks: map[string]int64{pool: bytes}}, true)
}

// MoveCost is how the monthly cost changes once a task has moved a volume to another pool. It is 0 for other tasks.
func MoveCost(r Reader, t *api.Task, at time.Time) *big.Int {
	var move api.VolumeMove
	v := Volumes.Get(r, t.Object)
	if t.Verb != api.TaskMoveVolume || v == nil || json.Unmarshal(t.Args, &move) != nil {
		return new(big.Int)
	}
	cost := diskCost(r, v, move.Pool, BilledBytes(r, v), at)
	return cost.Sub(cost, diskCost(r, v, v.Pool, BilledBytes(r, v), at))
}
