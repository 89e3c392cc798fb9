package inventory

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Encryption says whether all of a VM's data is encrypted at rest: its disks with their snapshots, its standby, its former
// disks, and the own storage of the nodes that run it or keep its standby. Backups and recovery points always are.
//
// target is the node that the VM is about to move to; empty: it stays. Data without a node yet may end up on any, so it gets
// the weakest state among them.
func (in *Inventory) Encryption(vm *api.VM, target string) api.VMEncryption {
	instance := cmp.Or(fsm.Instances.Get(in.view, vm.ID), &api.Instance{})
	if instance.Migration != nil {
		target = cmp.Or(target, instance.Migration.To)
	}
	host := cmp.Or(instance.Owner, fsm.DiskNode(in.view, vm), target, vm.Placement.Node)
	e := &encryptionParts{Inventory: in}
	for _, d := range vm.Disks {
		v := in.volumeOf(vm, d)
		e.addVolume("disk "+d.Name, v, host)
		if target != "" {
			e.addPool("disk "+d.Name, v.Pool, target)
		}
	}
	e.addNode(host)
	if target != "" {
		e.addNode(target)
	}
	e.addStandby(vm)
	for _, former := range in.index(vm.Tenant).volumes[vm.ID] {
		e.addVolume("former disk", former.Volume, "")
	}
	var states []string
	for _, part := range e.parts {
		states = append(states, part.State)
	}
	return api.VMEncryption{State: api.WeakestEncryption(states...), Parts: e.parts}
}

type encryptionParts struct {
	*Inventory
	parts []api.EncryptionPart
}

func (e *encryptionParts) add(part api.EncryptionPart) {
	if !slices.Contains(e.parts, part) {
		e.parts = append(e.parts, part)
	}
}

// weakestOn combines the states of one node, or with an empty name of all that run VMs.
func (e *encryptionParts) weakestOn(name string, states func(*api.Node) []string) string {
	if name != "" {
		return api.WeakestEncryption(states(cmp.Or(fsm.Nodes.Get(e.view, name), &api.Node{}))...)
	}
	var all []string
	for node := range fsm.Nodes.All(e.view) {
		if !node.Witness {
			all = append(all, states(node)...)
		}
	}
	return api.WeakestEncryption(all...)
}

func (e *encryptionParts) addNode(node string) {
	add := func(name string, state func(api.NodeEncryption) string) {
		weakest := e.weakestOn(node, func(n *api.Node) []string { return []string{state(n.Encryption)} })
		e.add(api.EncryptionPart{Name: name, Node: node, State: weakest})
	}
	add("data directory", func(n api.NodeEncryption) string { return n.DataDirectory })
	add("libvirt state", func(n api.NodeEncryption) string { return n.Libvirt })
	add("swap", func(n api.NodeEncryption) string { return n.Swap })
}

func (e *encryptionParts) addPool(name, poolName, node string) {
	pool := cmp.Or(fsm.Pools.Get(e.view, poolName), &api.Pool{})
	if pool.SeenByAll() {
		e.add(api.EncryptionPart{Name: name, Pool: poolName, State: pool.Encryption()})
		return
	}
	state := e.weakestOn(node, func(n *api.Node) []string {
		if !pool.On(n.Name) {
			return nil
		}
		return []string{pool.Encryption(n.Pools...)}
	})
	e.add(api.EncryptionPart{Name: name, Pool: poolName, Node: node, State: state})
}

// addVolume counts a volume that no node has created yet on the node that is expected to.
func (e *encryptionParts) addVolume(name string, v *api.Volume, expected string) {
	if stored := e.Replica(v.ID); stored != nil {
		e.addPool(name, stored.Pool, stored.Node)
	} else {
		e.addPool(name, v.Pool, cmp.Or(v.Node, expected))
	}
}

// addStandby includes its node's own storage, which has the key of the standby store.
func (e *encryptionParts) addStandby(vm *api.VM) {
	add := func(node string, disks []api.StandbyDisk) {
		for _, d := range disks {
			if v := fsm.StandbyVolumeOf(e.view, d); v != nil {
				e.addVolume("standby", v, node)
			}
		}
		e.addNode(node)
	}
	s := cmp.Or(fsm.LocalStandbys.Get(e.view, vm.ID), &api.LocalStandby{})
	if s.Node != "" {
		add(s.Node, s.Disks)
	}
	if s.Previous != nil {
		add(s.Previous.Node, s.Previous.Disks)
	}
	wanted := vm.Standby
	if wanted == nil {
		return
	}
	node := cmp.Or(wanted.Node, s.Node)
	if instance := fsm.Instances.Get(e.view, vm.ID); instance != nil && instance.Owner == node {
		node = s.Node
	}
	if s.Node != "" && node == s.Node && wanted.Pool == s.Pool {
		return
	}
	for _, d := range vm.Disks { // the leader has yet to place or move it
		e.addPool("standby", cmp.Or(wanted.Pool, e.volumeOf(vm, d).Pool), node)
	}
	e.addNode(node)
}

// Encrypted reports whether a state protects data, as far as the cluster knows or was told.
func Encrypted(state string) bool {
	return state == api.EncryptionVerified || state == api.EncryptionDeclared
}

// DescribePart names a part and its state in a sentence.
func DescribePart(part api.EncryptionPart) string {
	text := part.Name
	if part.Pool != "" {
		text += " in pool " + part.Pool
	}
	if part.Node != "" {
		text += " on " + part.Node
	}
	return text + " (" + part.State + ")"
}

// LockedPool returns a locked pool that holds the volume, with its node; empty: there is none, or that node is down.
func LockedPool(view *fsm.View, v *api.Volume) (pool, node string) {
	for stored := range fsm.Replicas.By(view, "of_id", v.ID) {
		locked := func(s api.PoolStatus) bool { return s.Pool == stored.Pool && s.Locked }
		n := fsm.Nodes.Get(view, stored.Node)
		if n != nil && n.Lease == api.NodeLive && !stored.Delete && slices.ContainsFunc(n.Pools, locked) {
			return stored.Pool, stored.Node
		}
	}
	return "", ""
}

// LockedDisk is LockedPool for the first such disk of a VM.
func LockedDisk(view *fsm.View, vm *api.VM) (pool, node string) {
	for _, d := range vm.Disks {
		pool, node = LockedPool(view, fsm.Volumes.Get(view, api.Key(vm.Tenant, d.Volume)))
		if pool != "" {
			break
		}
	}
	return pool, node
}
