package fsm

import "github.com/debvisor/debvisor/api"

func checkPool(tx *Tx, before, after *api.Pool) *api.Error {
	if after == nil {
		for v := range Volumes.By(tx, "pool", before.Name) {
			return api.Errorf(api.CodeConflict, "holds volume %s/%s", v.Tenant, v.Name).Do("delete its volumes first").
				Naming(api.KindVolume, keyOf(&v.Meta))
		}
		if err := followSANPool(tx, before, nil); err != nil {
			return err
		}
		if tx.ClusterVersion() > VersionMin {
			emptyPool(tx, before)
		}
		for r := range Replicas.By(tx, "pool", before.Name) {
			if r.Kind == api.KindVolume {
				return api.Errorf(api.CodeConflict, "a volume is still being removed on %s", r.Node).Do("wait until it is gone")
			}
		}
		if t := movingInto(tx, before.Name); t != nil {
			return api.Errorf(api.CodeConflict, "volume %s is being moved into it by task %s", t.Object, t.Name).
				Do("wait for it, or cancel it").
				Naming(api.KindVolume, t.Object)
		}
		dropCached(tx, before.Name)
		return nil
	}
	if after.Name == DefaultPool && !after.Files() {
		return api.Invalid("driver", "is %s, and pool %s keeps the files of images, discs and kernels", after.Driver, DefaultPool).Allow(api.PoolDir).Do("make another pool")
	}
	for _, n := range after.Nodes {
		if Nodes.Get(tx, n) == nil {
			return missing("nodes", api.KindNode, n)
		}
	}
	if err := checkPoolShare(tx, before, after); err != nil {
		return err
	}
	if err := followSANPool(tx, before, after); err != nil {
		return err
	}
	if err := checkPlace(tx, before, after); err != nil || before == nil {
		return err
	}
	if err := keepsTrash(tx, before, after); err != nil {
		return err
	}
	for r := range Replicas.By(tx, "pool", before.Name) {
		if r.Kind == api.KindVolume && !after.On(r.Node) {
			return api.Invalid("nodes", "node %s holds volume %s", r.Node, r.Of).Do("keep the node, or delete the volume first").
				Naming(api.KindVolume, r.Of)
		}
	}
	if before.Driver == after.Driver && before.Place() == after.Place() && before.SeenByAll() == after.SeenByAll() {
		return nil
	}
	const fixed = "driver and place are fixed while the pool holds volumes"
	for range Volumes.By(tx, "pool", before.Name) {
		return api.Invalid(placeField(after), fixed).Do("make a new pool")
	}
	for r := range Replicas.By(tx, "pool", before.Name) {
		if r.Kind == api.KindVolume {
			return api.Errorf(api.CodeConflict, "a volume is still being removed on %s", r.Node).Do("wait until it is gone")
		}
	}
	dropCached(tx, before.Name)
	return nil
}

// checkPlace refuses a pool that lies where another one does: a volume of the one
// would look as if a move had left it in the other. What was so before can be
// edited all the same.
func checkPlace(tx *Tx, before, after *api.Pool) *api.Error {
	for other := range Pools.All(tx) {
		if other.Name == after.Name || !after.Meets(other) || before != nil && before.Meets(other) {
			continue
		}
		return api.Invalid(placeField(after), "is %s, and pool %s lies in %s on the same nodes", after.Place(), other.Name, other.Place()).
			Allow("a place of its own, neither inside that of another pool nor around it").
			Do("use pool %s, or name another place", other.Name).
			Naming(api.KindPool, other.Name)
	}
	return nil
}

// placeField is the field that says where a pool lies.
func placeField(p *api.Pool) string {
	switch p.Driver {
	case api.PoolRBD:
		return "rbd"
	case api.PoolLVMThin:
		return "lvm"
	case api.PoolZFS:
		return "zfs"
	case api.PoolSAN:
		return "san"
	}
	return "path"
}

// dropCached forgets the copies of images in a pool: they are not where it is
// from now on.
func dropCached(tx *Tx, pool string) {
	var cached []string
	for r := range Replicas.By(tx, "pool", pool) {
		cached = append(cached, r.Name)
	}
	for _, name := range cached {
		Replicas.delete(tx, name)
	}
}
