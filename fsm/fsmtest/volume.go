package fsmtest

import (
	"fmt"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func volumeMakers() map[string]func(*Generator) fsm.Entry {
	return map[string]func(*Generator) fsm.Entry{
		fsm.SizeReplica.Op(): (*Generator).sizeReplica,
		fsm.MoveVolume.Op():  (*Generator).moveVolume,

		fsm.ReportRedirect.Op():  (*Generator).reportRedirect,
		fsm.DecideRedirect.Op():  (*Generator).decideRedirect,
		fsm.MeasureReplicas.Op(): (*Generator).measureReplicas,
	}
}

func (g *Generator) sizeReplica() fsm.Entry {
	name, epoch := g.liveNode()
	in := fsm.ReplicaSize{Replica: g.uuid(1), Node: name, Epoch: epoch, SizeBytes: pick[int64](g, api.GiB, 2*api.GiB, 0), Reason: g.text()}
	if r := row(g, list(fsm.Replicas, g.view)); r != nil {
		in.Replica = r.Name
		if n := fsm.Nodes.Get(g.view, r.Node); n != nil && !g.chance(4) {
			in.Node, in.Epoch = r.Node, g.revision(n.Epoch)
		}
	}
	return fsm.SizeReplica.Entry(in)
}

// moveVolume mostly moves a volume that a VM of the node uses.
func (g *Generator) moveVolume() fsm.Entry {
	in := fsm.VolumeMoved{Volume: "default/vol0", ID: g.uuid(1), To: pick(g, fsm.DefaultPool, g.name("p", 2)), SizeBytes: api.GiB}
	for v := range fsm.Volumes.All(g.view) {
		for vm := range fsm.VMs.By(g.view, "volume", api.Key(v.Tenant, v.Name)) {
			i := fsm.Instances.Get(g.view, vm.ID)
			if i == nil || i.Owner == "" || fsm.Nodes.Get(g.view, i.Owner) == nil {
				continue
			}
			in.Volume, in.ID, in.From, in.VM, in.Gen = api.Key(v.Tenant, v.Name), v.ID, v.Pool, vm.ID, g.revision(i.Gen)
			in.Seen = 1
			for r := range fsm.Replicas.By(g.view, "of_id", v.ID) {
				in.Seen = pick(g, 0, r.Created, r.Created, r.Created, 1)
			}
			in.Node, in.Epoch = i.Owner, g.revision(fsm.Nodes.Get(g.view, i.Owner).Epoch)
			if g.chance(3) {
				break
			}
		}
	}
	if p := row(g, list(fsm.Pools, g.view)); p != nil && !g.chance(8) {
		in.To = p.Name
	}
	if g.chance(4) {
		in.Back, in.Whole = true, g.chance(2)
		if g.chance(2) {
			in.From, in.To = in.To, in.From
		}
	}
	return fsm.MoveVolume.Entry(in)
}

func (g *Generator) submitMove() fsm.Entry {
	in := fsm.TaskSubmit{Name: fmt.Sprintf("task-%d", g.serial), Verb: api.TaskMoveVolume, Kind: api.KindVolume, Object: "default/vol0",
		Args: raw(api.VolumeMove{Pool: pick(g, fsm.DefaultPool, g.name("p", 2))})}
	if v := row(g, list(fsm.Volumes, g.view)); v != nil {
		in.Object = api.Key(v.Tenant, v.Name)
	}
	return fsm.SubmitTask.Entry(in)
}

// passDisk takes a disk that all nodes see from the VM that has it, or gives it to one; nil:
// there is none.
func (g *Generator) passDisk(view *fsm.View) func(*Generator) fsm.Entry {
	var seen []*api.Volume
	for v := range fsm.Volumes.All(view) {
		if v.OwnerVM == "" && fsm.Pools.Get(view, v.Pool).SeenByAll() {
			seen = append(seen, v)
		}
	}
	v := row(g, seen)
	if v == nil {
		return nil
	}
	vm := row(g, slices.DeleteFunc(list(fsm.VMs, view), func(vm *api.VM) bool { return vm.Tenant != v.Tenant }))
	for user := range fsm.VMs.By(view, "volume", api.Key(v.Tenant, v.Name)) {
		vm = user
	}
	if vm == nil {
		return nil
	}
	return func(*Generator) fsm.Entry {
		after := *vm
		after.Disks = slices.DeleteFunc(slices.Clone(vm.Disks), func(d api.Disk) bool { return d.Volume == v.Name })
		if len(after.Disks) == len(vm.Disks) {
			after.Disks = append(after.Disks, api.Disk{Name: "shared", Volume: v.Name})
		}
		e, err := fsm.VMs.Put(&after)
		if err != nil {
			panic(err)
		}
		return e
	}
}

// reportRedirect is mostly about a disk of a VM that has an owner.
func (g *Generator) reportRedirect() fsm.Entry {
	i, epoch := g.owned(func(*api.Instance) bool { return true })
	in := fsm.RedirectReport{VM: i.Name, Gen: g.revision(i.Gen), Node: i.Owner, Epoch: epoch, Replica: g.uuid(1)}
	for _, r := range list(fsm.Replicas, g.view) {
		for vm := range fsm.VMs.By(g.view, "volume", r.Of) {
			if vm.ID == i.Name {
				in.Replica = r.Name
				in.Revision = g.revision(r.Modified)
			}
		}
	}
	if r := fsm.Replicas.Get(g.view, in.Replica); r == nil || r.Redirect == nil || g.chance(4) {
		in.Redirect = &api.Redirect{Node: i.Owner, File: g.text(), Overlay: g.chance(2)}
	}
	return fsm.ReportRedirect.Entry(in)
}

func (g *Generator) decideRedirect() fsm.Entry {
	in := fsm.RedirectDecision{VM: "default/vm0", Disk: "root", Discard: g.chance(2)}
	for _, vm := range list(fsm.VMs, g.view) {
		for _, d := range vm.Disks {
			redirected := fsm.VolumeRedirect(g.view, fsm.Volumes.Get(g.view, api.Key(vm.Tenant, d.Volume))) != nil
			if redirected && !fsm.Instances.Get(g.view, vm.ID).Executing() {
				in.VM = api.Key(vm.Tenant, vm.Name)
				in.Disk = d.Name
			}
		}
	}
	return fsm.DecideRedirect.Entry(in)
}

func (g *Generator) measureReplicas() fsm.Entry {
	name, epoch := g.liveNode()
	in := fsm.Measurements{Node: name, Epoch: epoch}
	for r := range fsm.Replicas.By(g.view, "node", name) {
		in.Volumes = append(in.Volumes, fsm.Measurement{Replica: r.Name, Revision: g.revision(r.Modified),
			UsedBytes: pick[int64](g, -1, api.MiB), FoundBytes: pick[int64](g, 0, 0, 0, 0, 0, api.TiB)})
	}
	return fsm.MeasureReplicas.Entry(in)
}
