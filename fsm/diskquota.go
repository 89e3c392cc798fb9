package fsm

import (
	"cmp"
	"maps"
	"math"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// unsizedImagesMax is how many images of unknown size a tenant with a disk quota may have. Each can take all that is left.
const unsizedImagesMax = 8

// diskLimit bounds the space of a tenant and its descendants in one pool, or in allPools.
type diskLimit struct {
	tenant, pool string
	bytes        int64
	implied      bool // it stands in for a missing quota
}

// diskLimits lists the limits that apply to a tenant in a pool. With imply, a tenant that has none gets half of a pool that
// shares the system disk of the nodes, because a guest may fill its thin disks.
func diskLimits(r Reader, tenant, pool string, imply bool) (limits []diskLimit) {
	for _, t := range Lineage(r, tenant) {
		quota := cmp.Or(t.Quota, &api.Quota{})
		if quota.DiskBytes != nil {
			limits = append(limits, diskLimit{tenant: t.Name, bytes: *quota.DiskBytes})
		}
		if at := slices.IndexFunc(quota.Pools, func(q api.PoolQuota) bool { return q.Name == pool }); at >= 0 {
			limits = append(limits, diskLimit{tenant: t.Name, pool: pool, bytes: quota.Pools[at].DiskBytes})
		}
	}
	if len(limits) > 0 || !imply || tenant == api.DefaultTenant || !OnSystemDisk(Pools.Get(r, pool)) {
		return limits
	}
	var smallest int64
	for n := range Nodes.All(r) {
		for _, status := range n.Pools {
			if status.Pool == pool && !n.Witness {
				smallest = api.LowerLimit(smallest, status.TotalBytes)
			}
		}
	}
	if smallest == 0 {
		return nil
	}
	return []diskLimit{{tenant: tenant, pool: pool, bytes: smallest / 2, implied: true}}
}

// OnSystemDisk reports whether a pool is in the data directory of each node, beside the log. The pool may be nil.
func OnSystemDisk(pool *api.Pool) bool {
	return pool != nil && pool.Driver == api.PoolDir && pool.Path == ""
}

func (l diskLimit) used(r Reader) api.SpaceUsage { return spaceOf(r, Subtree(r, l.tenant)...)[l.pool] }

// refusal names the limit and what is left of it. It says nothing about other tenants below the same parent.
func (l diskLimit) refusal(tenant string, left int64) *api.Error {
	what, field := "disk", "quota.disk_bytes"
	if l.pool != allPools {
		what, field = "pool "+l.pool, "quota.pools"
	}
	if l.implied {
		what += ", half of which a tenant without a disk quota may use"
	}
	return api.Errorf(api.CodeLimit, "quota exceeded for %s; it counts volumes, images, snapshots and the trash", what).
		At(field).On(api.KindTenant, l.tenant).Allow("%s, of which %s are left", api.FormatSize(l.bytes), api.FormatSize(max(0, left))).
		Do("delete something and purge the trash, or ask for a larger quota; see: debvisor tenant usage %s", tenant)
}

// ImageRoom is the most that the file of an image may have while it arrives, and the refusal of more.
func ImageRoom(r Reader, image *api.Image) (int64, *api.Error) {
	room, refusal := int64(math.MaxInt64), (*api.Error)(nil)
	if r.ClusterVersion() < Version7 || imageWasStored(r, image) {
		return room, nil
	}
	for _, l := range diskLimits(r, image.Tenant, DefaultPool, true) {
		if left := l.bytes - l.used(r).Total() + imageBytes(r, image); left < room {
			room, refusal = max(0, left), l.refusal(image.Tenant, left)
		}
	}
	return room, refusal
}

func imageWasStored(r Reader, image *api.Image) bool {
	return first(Replicas.By(r, "of_id", image.ID)) != nil
}

// bringsBack reports whether an operation returns to former data, or starts afresh. The trash does not block it.
func bringsBack(op string) bool {
	return slices.Contains([]string{"trash.restore", "backup.restore", "vm.revert", "vm.rebuild"}, op)
}

// diskGrowth is what an entry adds for one tenant.
type diskGrowth struct {
	space     diskSpace
	snapshots map[string]bool // pools with a new snapshot, whose data its node has yet to measure
	rollsBack bool
}

func growthOf(tx *Tx) map[string]*diskGrowth {
	all := map[string]*diskGrowth{}
	for _, c := range tx.changes {
		if !slices.Contains([]string{api.KindVolume, api.KindImage, api.KindSnapshot, api.KindTrash, api.KindTask}, c.kind) ||
			c.before == nil && c.after == nil {
			continue
		}
		tenant := cmp.Or(c.after, c.before).object().Head().Tenant
		g := cmp.Or(all[tenant], &diskGrowth{space: diskSpace{}, snapshots: map[string]bool{}})
		all[tenant] = g
		if c.before != nil {
			g.space.count(tx, c.before.object(), -1)
		}
		if c.after != nil {
			g.space.count(tx, c.after.object(), 1)
		}
		if before, s := sides[api.Snapshot](c); before == nil && s != nil && s.State == api.SnapshotCreating {
			g.rollsBack = g.rollsBack || s.Why == api.SnapshotBySafety
			touched := diskSpace{}
			touched.count(tx, s, 1)
			for pool := range touched {
				g.snapshots[pool] = true
			}
		}
	}
	return all
}

// checkDiskQuotas refuses an entry that takes a tenant beyond a disk quota. What does not grow passes, also above a quota.
func checkDiskQuotas(tx *Tx, restoring bool) *api.Error {
	imply := byTenantMember(tx)
	if tx.ClusterVersion() < Version7 || tx.counted(quotaTenants) == 0 && !imply {
		return nil
	}
	growth := growthOf(tx)
	checked := map[diskLimit]bool{}
	for _, tenant := range slices.Sorted(maps.Keys(growth)) {
		for _, pool := range slices.Sorted(maps.Keys(growth[tenant].space)) {
			for _, l := range diskLimits(tx, tenant, pool, imply) {
				if checked[l] {
					continue
				}
				checked[l] = true
				if err := l.check(tx, tenant, growth, restoring || growth[tenant].rollsBack); err != nil {
					return err
				}
			}
		}
	}
	return checkUnsized(tx, imply)
}

func (l diskLimit) check(tx *Tx, tenant string, growth map[string]*diskGrowth, restoring bool) *api.Error {
	var grown api.SpaceUsage
	snapshot := false
	for name, g := range growth {
		if slices.ContainsFunc(Lineage(tx, name), func(t *api.Tenant) bool { return t.Name == l.tenant }) {
			grown.Add(g.space[l.pool], 1)
			snapshot = snapshot || g.snapshots[l.pool]
		}
	}
	if grown.Total() <= 0 && !snapshot {
		return nil
	}
	used := l.used(tx)
	counted, more := used.Total(), grown.Total()
	if restoring {
		counted, more = counted-used.TrashBytes, more-grown.TrashBytes
	}
	if counted > l.bytes && (more > 0 || snapshot) {
		refusal := l.refusal(tenant, l.bytes-counted+more)
		if more > 0 {
			refusal.Message += "; this needs " + api.FormatSize(more)
		}
		return refusal
	}
	if restoring && grown.TrashBytes > 0 && byTenantMember(tx) {
		l.trimTrash(tx, tenant, used.TrashBytes)
	}
	return nil
}

// trimTrash purges the oldest deleted volumes while the trash alone exceeds the limit. Otherwise repeated restores and
// rebuilds could fill a pool. Like any loss, that needs the user's consent.
func (l diskLimit) trimTrash(tx *Tx, tenant string, trashBytes int64) {
	items := slices.SortedFunc(Trash.Prefix(tx, tenant+"/"), func(a, b *api.TrashItem) int {
		return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.Name, b.Name))
	})
	for _, item := range items {
		if trashBytes <= l.bytes {
			return
		}
		inPool := item.Volume != nil && (l.pool == allPools || item.Volume.Pool == l.pool)
		if inPool && item.Created < tx.Index && !item.Empty && !TrashInUse(tx, item) {
			trashBytes -= countedBytes(tx, item.Volume)
			purge(tx, item)
		}
	}
}

// checkUnsized refuses new volumes and images that a quota could not count.
func checkUnsized(tx *Tx, imply bool) *api.Error {
	for _, c := range tx.changes {
		if before, v := sides[api.Volume](c); before == nil && v != nil && v.Created == tx.Index && v.SizeBytes == 0 &&
			len(diskLimits(tx, v.Tenant, v.Pool, false)) > 0 {
			return api.Invalid("size_bytes", "is missing, and a quota counts it").On(c.kind, c.key).Do("give the size, at least that of the image")
		}
		before, image := sides[api.Image](c)
		if before != nil || image == nil || imageBytes(tx, image) > 0 || len(diskLimits(tx, image.Tenant, DefaultPool, imply)) == 0 {
			continue
		}
		all := slices.Collect(Images.Prefix(tx, image.Tenant+"/"))
		unsized := slices.DeleteFunc(all, func(i *api.Image) bool { return imageBytes(tx, i) > 0 })
		if len(unsized) > unsizedImagesMax {
			return api.Errorf(api.CodeLimit, "the tenant has too many images whose size is not known yet").On(c.kind, c.key).
				Allow("at most %d", unsizedImagesMax).Do("wait for their imports, delete those that have failed, or give the size")
		}
	}
	return nil
}

// checkGrowth is the check of everything that a tenant can use up, for work that starts without a user's entry.
func checkGrowth(tx *Tx) *api.Error {
	if err := checkAllowedStorage(tx, false); err != nil {
		return err
	}
	if err := checkDiskQuotas(tx, false); err != nil {
		return err
	}
	return checkQuotas(tx)
}
