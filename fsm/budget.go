package fsm

import (
	"math/big"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Budgets is the table of api.Budget.
var Budgets = table[api.Budget](api.KindBudget)

// checkNewUse runs at the end of a user's entry. Budgets and licenses never refuse a restore.
func checkNewUse(tx *Tx, op string) *api.Error {
	if tx.ClusterVersion() == VersionMin {
		return nil
	}
	if err := checkCurrencies(tx); err != nil {
		return err
	}
	if op == "trash.restore" || op == "backup.restore" || op == "vm.revert" {
		return nil
	}
	if err := checkBudgets(tx); err != nil {
		return err
	}
	if err := checkLicensed(tx); err != nil {
		return err
	}
	return checkLicensedEdits(tx)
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
	growth := map[string]*big.Int{} // by tenant, with those below it
	var tenants []string
	for _, c := range tx.changes {
		for i, side := range []anyRow{c.before, c.after} {
			tenant, cost := rowCost(tx, side)
			if i == 0 {
				cost.Neg(cost)
			}
			for _, t := range Lineage(tx, tenant) {
				if growth[t.Name] == nil {
					growth[t.Name], tenants = new(big.Int), append(tenants, t.Name)
				}
				growth[t.Name].Add(growth[t.Name], cost)
			}
		}
	}
	for _, tenant := range slices.DeleteFunc(tenants, func(name string) bool { return growth[name].Sign() <= 0 }) {
		for b := range Budgets.Prefix(tx, tenant+"/") {
			if b.Then != api.BudgetRefuseGrowth {
				continue
			}
			if left := BudgetLeft(tx, b, tx.Time, true); left.Sign() < 0 {
				currency := Currencies(tx, Subtree(tx, tenant))[0]
				return api.Errorf(api.CodeLimit, "the change would exceed it by %s %s a month", api.FormatAmount(left.Neg(left)), currency).
					On(api.KindBudget, api.Key(tenant, b.Name)).Allow("%s %s a month with all VMs running", b.Month, currency).
					Do("delete or shrink something, or raise the budget; see: debvisor budget status --tenant %s", tenant)
			}
		}
	}
	return nil
}

// rowCost is the monthly cost of a running VM without its volumes, or of a volume. Other rows have no tenant.
func rowCost(tx *Tx, side anyRow) (tenant string, cost *big.Int) {
	var f api.Footprint
	switch r := side.(type) {
	case *row[api.VM]:
		f = api.Footprint{Tenant: r.value.Tenant, VMs: 1, CPUs: int64(r.value.CPUs), MemoryBytes: r.value.MostMemory()}
	case *row[api.Volume]:
		f.Tenant = r.value.Tenant
		addDisk(tx, &f, &r.value)
	}
	return f.Tenant, RateOf(tx, f.Tenant, tx.Time).Monthly(&f, true)
}
