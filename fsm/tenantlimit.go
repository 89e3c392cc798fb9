package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

func tenantService() service {
	return service{tables: []anyTable{suspendedVMs, vmCeilings, releasedForwards},
		transitions: []erasable{SuspendTenant, ResumeTenant, RebuildVM}}
}

// byTenantMember reports whether the author of an entry is a user or a key that is limited to tenants.
func byTenantMember(tx *Tx) bool {
	user, isUser := strings.CutPrefix(tx.By, UserPrincipal(""))
	if name, isKey := strings.CutPrefix(tx.By, KeyPrincipal("")); isKey {
		key := cmp.Or(APIKeys.Get(tx, name), &api.APIKey{})
		if len(key.Tenants) > 0 {
			return true
		}
		user, isUser = key.Owner, true
	}
	return isUser && len(cmp.Or(Users.Get(tx, user), &api.User{}).Tenants) > 0
}

// checkTenantLimits runs after a user's entry. It enforces what a provider has set for a tenant, beside the counted quotas.
func checkTenantLimits(tx *Tx, cmd *anyCommand) *api.Error {
	if tx.ClusterVersion() < Version7 {
		return nil
	}
	if err := checkAllowedStorage(tx, bringsBack(cmd.op) && cmd.op != "vm.rebuild"); err != nil {
		return err
	}
	if err := checkObjectLimits(tx); err != nil {
		return err
	}
	if err := checkStaysMovable(tx, cmd); err != nil {
		return err
	}
	return checkDiskQuotas(tx, bringsBack(cmd.op))
}

// allowsPlacement reports whether the users of a tenant may tie its VMs to nodes.
func allowsPlacement(r Reader, tenant string) bool {
	return slices.ContainsFunc(Lineage(r, tenant), func(t *api.Tenant) bool { return t.AllowPlacement })
}

// checkStaysMovable refuses what would block the drain of a node, apart from the settings that limitPlacement covers.
func checkStaysMovable(tx *Tx, cmd *anyCommand) *api.Error {
	if !byTenantMember(tx) || bringsBack(cmd.op) {
		return nil
	}
	limited := func(tenant string) bool { return tenant != api.DefaultTenant && !allowsPlacement(tx, tenant) }
	const needs = ", which needs the tenant's allow_placement"
	for _, c := range tx.changes {
		if before, i := sides[api.Instance](c); before != nil && i != nil && before.Pause == nil && i.Pause != nil {
			if vm := first(VMs.By(tx, "id_of", c.key)); vm != nil && limited(vm.Tenant) {
				return api.Errorf(api.CodeForbidden, "a pause keeps the VM on its node"+needs).On(api.KindVM, keyOf(&vm.Meta)).
					Do("shut the VM down instead, or ask an administrator")
			}
		}
		before, v := sides[api.Volume](c)
		if v == nil || !limited(v.Tenant) || before == nil && v.Created < tx.Index { // that one was renamed
			continue
		}
		if v.Node != "" && v.Node != cmp.Or(before, &api.Volume{}).Node {
			return api.Errorf(api.CodeForbidden, "pins the volume and its VM to a node"+needs).At("node").On(c.kind, c.key).
				Do("omit it, or ask an administrator")
		}
		if v.Created == tx.Index && v.Clone == api.CloneLinked && localVolume(tx, v) {
			return api.Errorf(api.CodeForbidden, "a linked clone in pool %s keeps its source on its node"+needs, v.Pool).At("clone").
				On(c.kind, c.key).Do("create a full clone instead, or ask an administrator")
		}
	}
	return nil
}

// AllowsStorage reports whether a tenant and those above it may put new data in a pool or a backup store.
func AllowsStorage(r Reader, tenant, kind, name string) bool {
	return storageRefusal(r, tenant, kind, name) == nil
}

func storageRefusal(r Reader, tenant, kind, name string) *api.Error {
	for _, t := range Lineage(r, tenant) {
		if allowed := t.Storage(kind); name != "" && len(allowed) > 0 && !slices.Contains(allowed, name) {
			return api.Errorf(api.CodeForbidden, "%s is not among the %ss of tenant %s", name, strings.ReplaceAll(kind, "_", " "), tenant).
				Allow("%s", strings.Join(allowed, ", ")).Do("use one of those")
		}
	}
	return nil
}

// checkAllowedStorage refuses a new use of a pool or a backup store. What is there already stays and keeps working, but a volume
// grows only by a restore.
func checkAllowedStorage(tx *Tx, restoring bool) *api.Error {
	for _, c := range tx.changes {
		if c.after == nil {
			continue
		}
		_, _, had := storageNamed(c.before)
		kind, field, names := storageNamed(c.after)
		if before, v := sides[api.Volume](c); v != nil && before != nil && v.SizeBytes > BilledBytes(tx, before) && !restoring {
			had = nil
		} else if v != nil && (v.Created < tx.Index || before != nil) {
			continue // it returns from the trash, is renamed, or replaces one of its size
		}
		for _, name := range names {
			if err := storageRefusal(tx, c.after.object().Head().Tenant, kind, name); err != nil && !slices.Contains(had, name) {
				return err.At(field).On(c.kind, c.key)
			}
		}
	}
	return nil
}

// storageNamed lists the pools or the backup stores in which a row puts data. The row may be nil.
func storageNamed(r anyRow) (kind, field string, names []string) {
	if r == nil {
		return "", "", nil
	}
	switch o := r.object().(type) {
	case *api.Volume:
		return api.KindPool, "pool", []string{o.Pool}
	case *api.VM:
		return api.KindPool, "standby.pool", []string{cmp.Or(o.Standby, &api.StandbyPolicy{}).Pool}
	case *api.BackupPolicy:
		return api.KindBackupStore, "store", []string{o.Store, o.CopyTo}
	case *api.Task:
		var args api.VolumeMove
		if o.Verb == api.TaskMoveVolume && argsOf(o, &args) == nil {
			return api.KindPool, "pool", []string{args.Pool}
		}
	}
	return "", "", nil
}

// checkBackupAllowed refuses a new backup in a store that its tenant may not use, unless its policy has named that store before.
func checkBackupAllowed(r Reader, b *api.Backup) *api.Error {
	if r.ClusterVersion() < Version7 {
		return nil
	}
	policy := cmp.Or(BackupPolicies.Get(r, api.Key(b.Tenant, b.Policy)), &api.BackupPolicy{})
	if err := storageRefusal(r, b.Tenant, api.KindBackupStore, b.Store); err != nil && b.Store != policy.Store && b.Store != policy.CopyTo {
		return err.At("store")
	}
	hasQuota := func(t *api.Tenant) bool { return t.Quota != nil && t.Quota.Backups != nil }
	if r.used(b.Tenant).Backups >= api.TenantBackupsMax && b.Tenant != api.DefaultTenant &&
		!slices.ContainsFunc(Lineage(r, b.Tenant), hasQuota) {
		return tooMany(b.Tenant, "backups", api.TenantBackupsMax).Do("delete some, or ask for a quota of backups")
	}
	return nil
}

func tooMany(tenant, what string, most int) *api.Error {
	return api.Errorf(api.CodeLimit, "has reached its limit of %s", what).On(api.KindTenant, tenant).Allow("at most %d", most)
}

// checkTaskLimit keeps room for the tasks of other tenants, and for those of a failover. more are about to be added.
func checkTaskLimit(tx *Tx, tenant string, more int) *api.Error {
	if tx.ClusterVersion() < Version7 || tenant == api.DefaultTenant || tx.counted(activeTasks)+more <= api.TenantTasksMax ||
		len(slices.Collect(Tasks.By(tx, "active_in", tenant)))+more <= api.TenantTasksMax {
		return nil
	}
	return tooMany(tenant, "tasks that have not ended", api.TenantTasksMax).Do("wait for some of them, or cancel them")
}

// checkObjectLimits applies api.TenantObjectsMax to the objects that an entry creates.
func checkObjectLimits(tx *Tx) *api.Error {
	if !byTenantMember(tx) {
		return nil
	}
	checked := map[rowRef]bool{}
	for _, c := range tx.changes {
		if err := checkAddressLimits(tx, c); err != nil {
			return err
		}
		if c.before != nil || c.after == nil || c.after.object().Head().Created < tx.Index {
			continue
		}
		for _, tenant := range tenantsOf(c.after.object()) {
			if checked[rowRef{c.kind, tenant}] {
				continue
			}
			checked[rowRef{c.kind, tenant}] = true
			if err := checkObjectLimit(tx, c.kind, tenant); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkAddressLimits bounds a tenant's part of the private subnets and of the cluster's floating ranges, which no two can share.
func checkAddressLimits(tx *Tx, c change) *api.Error {
	if before, n := sides[api.Network](c); n != nil && n.Tenant != api.DefaultTenant && subnetAddresses(n) > subnetAddresses(before) {
		var count int
		for network := range Networks.Prefix(tx, n.Tenant+"/") {
			count += subnetAddresses(network)
		}
		if count > api.TenantSubnetAddressesMax {
			return tooMany(n.Tenant, "IPv4 addresses in subnets", api.TenantSubnetAddressesMax).Do("choose a smaller subnet")
		}
	}
	before, f := sides[api.Forward](c)
	hasQuota := func(t *api.Tenant) bool { return t.Quota != nil && t.Quota.Addresses != nil }
	if f == nil || f.Address == "" || before != nil && before.Address == f.Address || f.Tenant == api.DefaultTenant ||
		slices.ContainsFunc(Lineage(tx, f.Tenant), hasQuota) {
		return nil
	}
	common := settings(tx).FloatingRanges
	shared := slices.DeleteFunc(slices.Collect(Forwards.Prefix(tx, f.Tenant+"/")), func(other *api.Forward) bool {
		return !overlap(nameOrNone(other.Address), common)
	})
	if len(shared) > api.TenantFloatingMax && overlap([]string{f.Address}, common) {
		return tooMany(f.Tenant, "floating addresses", api.TenantFloatingMax).Do("ask for a quota of addresses, or for a range")
	}
	return nil
}

func subnetAddresses(n *api.Network) (count int) {
	if n == nil || !n.Local() {
		return 0
	}
	for _, subnet := range n.Prefixes() {
		if subnet.Addr().Is4() {
			count += 1 << (32 - subnet.Bits())
		}
	}
	return count
}

func tenantsOf(o api.Object) []string {
	switch o := o.(type) {
	case *api.User:
		return o.Tenants
	case *api.APIKey:
		return o.Tenants
	}
	return nameOrNone(o.Head().Tenant)
}

func checkObjectLimit(tx *Tx, kind, tenant string) *api.Error {
	if kind == api.KindTask {
		return checkTaskLimit(tx, tenant, 0)
	}
	most, count := api.TenantObjectsMax(kind), 0
	switch {
	case most == 0 || tx.counted(kind) <= most || tenant == api.DefaultTenant:
	case kind == api.KindUser:
		count = len(slices.Collect(Users.By(tx, "tenant", tenant)))
	case kind == api.KindAPIKey:
		count = len(slices.Collect(APIKeys.By(tx, "tenant", tenant)))
	default:
		for key := range tx.b.registry.byKind[kind].After(tx, tenant+"/") {
			if !strings.HasPrefix(key, tenant+"/") {
				break
			}
			count++
		}
	}
	if count <= most {
		return nil
	}
	described, _ := api.LookupKind(kind)
	return tooMany(tenant, described.Plural, most).Do("delete some, or ask an administrator to create more")
}
