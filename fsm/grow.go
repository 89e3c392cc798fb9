package fsm

import "github.com/debvisor/debvisor/api"

// growVolume refuses a size that cuts data off, and one that the pool has no
// room for.
func growVolume(tx *Tx, before, after *api.Volume) *api.Error {
	if err := volumeComplete(tx, before); err != nil {
		return err
	}
	if exemptFromQuota(before) && tx.ClusterVersion() >= Version5 {
		return api.Errorf(api.CodeConflict, "is a set-aside copy of a disk, and cannot grow").At("size_bytes").
			Do("attach it to a VM first, or clone it")
	}
	have := volumeBytes(tx, before)
	if after.SizeBytes < have {
		return api.Invalid("size_bytes", "is %d (%s), less than the volume has: shrinking cuts off what lies behind",
			after.SizeBytes, api.FormatSize(after.SizeBytes)).Allow("%d (%s) or more", have, api.FormatSize(have)).
			Do("make a smaller volume and copy the files in the guest")
	}
	if err := volumeLiveRefusal(tx, before, api.CapLiveResize); err != nil && after.SizeBytes > have {
		return err.At("size_bytes")
	}
	for r := range Replicas.By(tx, "of_id", before.ID) {
		if r.State == api.ReplicaLost || r.Delete {
			continue
		}
		if err := checkRoom(tx, after.Pool, r.Node, after.SizeBytes-have); err != nil {
			return err
		}
	}
	return nil
}

// volumeBytes is how large the volume is: as its copies say, else as wanted. A
// growth that was asked for and has not happened can be taken back.
func volumeBytes(r Reader, v *api.Volume) int64 {
	var bytes int64
	for made := range Replicas.By(r, "of_id", v.ID) {
		bytes = max(bytes, made.SizeBytes)
	}
	if bytes == 0 {
		return v.SizeBytes
	}
	return bytes
}

// checkRoom refuses so many more bytes on a node's pool than it last had free.
func checkRoom(tx *Tx, pool, node string, bytes int64) *api.Error {
	p, n := Pools.Get(tx, pool), Nodes.Get(tx, node)
	if p == nil || n == nil {
		return nil
	}
	if err := checkOvercommit(tx, p, n, bytes); err != nil {
		return err
	}
	for _, s := range n.Pools {
		if s.Pool != pool || s.TotalBytes == 0 {
			continue
		}
		trash := TrashBytes(tx, p, node)
		left := max(0, s.FreeBytes+trash-p.ReserveBytes)
		if free := max(0, s.FreeBytes-p.ReserveBytes); bytes > free && bytes <= left && !displacesTrash(tx) {
			return api.Errorf(api.CodeLimit, "%s more are needed, but pool %s of node %s has %s above its reserve, and %s in the trash",
				api.FormatSize(bytes), pool, node, api.FormatSize(free), api.FormatSize(trash)).
				Do("wait until the trash expires, or purge it: debvisor trash purge KIND/NAME").At("size_bytes")
		}
		if bytes > left {
			return api.Errorf(api.CodeLimit, "%s more are asked for, pool %s of node %s has %s above its reserve", api.FormatSize(bytes), pool, node,
				api.FormatSize(left)).Allow("at most %s more", api.FormatSize(left)).Do("free space there, or move the volume to another pool").At("size_bytes")
		}
	}
	return nil
}

// displacesTrash reports whether an entry may count the trash as free space. Only bringing data back is worth a purge.
func displacesTrash(tx *Tx) bool {
	return tx.ClusterVersion() < Version7 || tx.restoring || tx.restoringBackup || tx.failingOver
}

// checkOvercommit refuses what lets the sizes of a pool's volumes add up to more
// than the pool may be promised.
func checkOvercommit(tx *Tx, p *api.Pool, n *api.Node, bytes int64) *api.Error {
	if p.Overcommit == 0 {
		return nil
	}
	for _, s := range n.Pools {
		if s.Pool != p.Name || s.TotalBytes == 0 {
			continue
		}
		var virtual int64
		for r := range Replicas.By(tx, "pool", p.Name) {
			if r.Kind == api.KindVolume && (p.SeenByAll() || r.Node == n.Name) && !r.Delete && !r.Trashed {
				virtual += r.SizeBytes
			}
		}
		limit := int64(min(float64(s.TotalBytes)*p.Overcommit, 1<<62))
		if virtual+bytes > limit {
			return api.Errorf(api.CodeLimit, "the volumes of pool %s on %s would add up to %s", p.Name, n.Name, api.FormatSize(virtual+bytes)).
				Allow("up to %s, %v times its size", api.FormatSize(limit), p.Overcommit).Do("raise overcommit of the pool, or use another one").At("size_bytes")
		}
	}
	return nil
}

// growDisk makes the volume of a disk as large as the disk is described to be,
// if that volume was made for the VM. A description that has not changed asks
// for nothing: the volume may have been grown by itself since.
func growDisk(tx *Tx, before, vm *api.VM, d *api.Disk) *api.Error {
	v := Volumes.Get(tx, api.Key(vm.Tenant, d.Volume))
	if v == nil || v.OwnerVM != vm.ID || d.SizeBytes == 0 || d.SizeBytes == v.SizeBytes || before == nil {
		return nil
	}
	if v.Restored() && v.Created == tx.Index { // it has the size of its backup
		return nil
	}
	for _, had := range before.Disks {
		if had.Name == d.Name && had.SizeBytes == d.SizeBytes {
			return nil
		}
	}
	after := *v
	after.SizeBytes = d.SizeBytes
	_, err := Volumes.applyPut(tx, after)
	return err
}

// ReplicaSize is the body of replica.size.
type ReplicaSize struct {
	Replica   string `json:"replica"` // name of the row
	Node      string `json:"node"`    // that reports: the copy's own, or in a shared pool the one whose guest has it
	Epoch     uint64 `json:"epoch"`
	SizeBytes int64  `json:"size_bytes,omitzero"` // 0: as it was
	UsedBytes int64  `json:"used_bytes,omitzero"`
	Reason    string `json:"reason,omitzero"` // why it is not as large as wanted
}

// SizeReplica records how large a volume has become, or why it has not.
var SizeReplica = transition("replica.size", Replicas, func(tx *Tx, in ReplicaSize) (*api.Replica, *api.Error) {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	have := Replicas.Get(tx, in.Replica)
	if have == nil {
		return nil, api.Errorf(api.CodeNotFound, "does not exist").On(api.KindReplica, in.Replica)
	}
	if have.Node != in.Node && !usesShared(tx, have, in.Node) {
		return nil, api.Errorf(api.CodeConflict, "is on node %s, and no guest of %s has it", have.Node, in.Node).On(api.KindReplica, in.Replica)
	}
	if have.State != api.ReplicaReady {
		return nil, api.Errorf(api.CodeConflict, "is %s", have.State).On(api.KindReplica, in.Replica)
	}
	r := *have
	r.Reason = api.CleanText(in.Reason, api.TextLengthMax)
	r.SizeBytes, r.UsedBytes = max(r.SizeBytes, in.SizeBytes), max(r.UsedBytes, in.UsedBytes)
	if in.SizeBytes > 0 {
		r.FoundBytes = 0
	}
	return Replicas.put(tx, r), nil
}).forAgents()

// usesShared reports whether a volume that all nodes see is a disk of a guest of the node.
func usesShared(tx *Tx, r *api.Replica, node string) bool {
	if pool := Pools.Get(tx, r.Pool); pool == nil || !pool.SeenByAll() {
		return false
	}
	for vm := range VMs.By(tx, "volume", r.Of) {
		if i := Instances.Get(tx, vm.ID); i != nil && i.Owner == node {
			return true
		}
	}
	return false
}

// checkPoolSize refuses a volume that its pool could not hold on any node even if
// it were empty.
func checkPoolSize(tx *Tx, pool *api.Pool, bytes int64) *api.Error {
	var largest int64
	where := ""
	for n := range Nodes.All(tx) {
		for _, s := range n.Pools {
			if size := s.TotalBytes - pool.ReserveBytes; s.Pool == pool.Name && s.TotalBytes > 0 && size > largest {
				largest, where = size, n.Name
			}
		}
	}
	if where == "" || bytes <= largest {
		return nil // it fits, or no node has measured the pool yet
	}
	return api.Errorf(api.CodeLimit, "%s are more than pool %s holds on any node", api.FormatSize(bytes), pool.Name).
		Allow("at most %s, its size on %s", api.FormatSize(largest), where).Do("make it smaller, or name another pool").At("size_bytes")
}
