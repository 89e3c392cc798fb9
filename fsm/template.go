package fsm

import (
	"encoding/json"

	"github.com/debvisor/debvisor/api"
)

// templateArgs reads the arguments of a vm.template task.
func templateArgs(t *api.Task) (api.TemplateArgs, *api.Error) {
	var args api.TemplateArgs
	if err := json.Unmarshal(t.Args, &args); err != nil {
		return args, api.Invalid("args", "are not understood").Allow(`{"image": NAME, "disk": NAME}`)
	}
	return args, nil
}

// checkTemplate is the rule of vm.template: the VM is off and has the disk, and
// the image's name is free.
func checkTemplate(tx *Tx, t *api.Task) *api.Error {
	args, err := templateArgs(t)
	if err != nil {
		return err
	}
	vm := VMs.Get(tx, t.Object)
	probe := api.Image{Meta: api.Meta{Name: args.Image, Tenant: vm.Tenant, Labels: args.Labels}, Format: api.FormatQCOW2, SHA256: noChecksum, SizeBytes: 1, Description: args.Description}
	if err := api.ValidateAt(&probe, tx.ClusterVersion()); err != nil {
		return api.AsError(err).OnMissing(api.KindImage, api.Key(vm.Tenant, args.Image))
	}
	if Images.Get(tx, api.Key(vm.Tenant, args.Image)) != nil {
		return api.Errorf(api.CodeConflict, "exists already").On(api.KindImage, api.Key(vm.Tenant, args.Image)).Do("choose another name")
	}
	if err := checkShadowing(tx, vm.Tenant, args.Image); err != nil {
		return err
	}
	disk, ok := vm.Disk(args.Disk)
	if !ok {
		return api.Invalid("disk", "%q is no disk of the VM", args.Disk).Do("see its disks: debvisor vm show %s", vm.Name)
	}
	if err := volumeComplete(tx, Volumes.Get(tx, api.Key(vm.Tenant, disk.Volume))); err != nil {
		return err
	}
	if args.Snapshot != "" {
		volume := Volumes.Get(tx, api.Key(vm.Tenant, disk.Volume))
		if volume == nil {
			return missing("disk", api.KindVolume, disk.Volume)
		}
		return checkMoment(tx, volume, api.SnapshotName(vm.Name, args.Snapshot))
	}
	if vm.On() {
		return api.Errorf(api.CodeConflict, "is on: a copy of a disk in use would not be sound").Do("name a snapshot of it, or stop it first: debvisor vm stop %s", vm.Name)
	}
	if i := Instances.Get(tx, vm.ID); (i == nil || i.Owner == "") && UnassignedTemplateNode(tx, t) == nil {
		if tx.ClusterVersion() >= VersionImport && ownsData(tx, vm) {
			return api.Errorf(api.CodeConflict, "is not assigned to a node that could copy its disks").
				Do("start it once; if no node has room for it, see: debvisor why vm/%s", vm.Name)
		}
		return api.Errorf(api.CodeConflict, "has never run: there is nothing to copy").Do("start it once")
	}
	return nil
}

// UnassignedTemplateNode is a live node that can run a vm.template task for a VM without a node; nil: there is none, or the VM
// has a node. Such a copy needs no room for the guest.
func UnassignedTemplateNode(r Reader, t *api.Task) *api.Node {
	vm := VMs.Get(r, t.Object)
	args, err := templateArgs(t)
	if t.Verb != api.TaskTemplate || vm == nil || err != nil || r.ClusterVersion() < Version5 {
		return nil
	}
	if i := Instances.Get(r, vm.ID); i != nil && (i.Owner != "" || i.Recovery != nil && i.Recovery.Unfenced) {
		return nil
	}
	disk, _ := vm.Disk(args.Disk)
	volume := Volumes.Get(r, api.Key(vm.Tenant, disk.Volume))
	if volume == nil || madeReplica(r, volume) == nil {
		return nil
	}
	holder := madeReplica(r, volume).Node
	pool := Pools.Get(r, volume.Pool)
	for n := range Nodes.All(r) {
		sees := n.Name == holder || pool != nil && pool.SeenByAll() && pool.On(n.Name)
		if sees && n.AcceptsWork() && !n.Witness {
			return n
		}
	}
	return nil
}

// mayHaveRunSince reports whether the VM of a task has got a node, and may have been started. Only a VM's own node delays
// the start until a copy ends.
func mayHaveRunSince(r Reader, t *api.Task) bool {
	vm := VMs.Get(r, t.Object)
	if vm == nil || r.ClusterVersion() < Version5 {
		return false
	}
	i := Instances.Get(r, vm.ID)
	return i != nil && i.AssignedAt.After(t.CreatedAt) && vm.Modified > t.Created
}

// noChecksum stands for one that is not known yet.
const noChecksum = "0000000000000000000000000000000000000000000000000000000000000000"

// ImageMake is the body of image.make: what a node made for a vm.template task.
type ImageMake struct {
	Task      string `json:"task"`
	Node      string `json:"node"`
	Epoch     uint64 `json:"epoch"`
	Attempt   int    `json:"attempt"`
	ID        string `json:"id"` // of the image; names the file
	Pool      string `json:"pool"`
	Format    string `json:"format"`
	SHA256    string `json:"sha256"`
	FileBytes int64  `json:"file_bytes"`
	SizeBytes int64  `json:"size_bytes"` // virtual
	UsedBytes int64  `json:"used_bytes,omitzero"`

	Variables []Sealed `json:"variables,omitzero" since:"7"` // of UEFI; see TemplateFirmware
}

// MakeImage enters an image that a node has made into the catalogue, with its
// copy, and ends the task: all in one entry, so that there is never a template
// without bytes, nor bytes that nobody knows.
var MakeImage = transition("image.make", Images, func(tx *Tx, in ImageMake) (*api.Image, *api.Error) {
	t, err := taskOf(tx, TaskReport{Name: in.Task, Node: in.Node, Epoch: in.Epoch, Attempt: in.Attempt})
	if err != nil {
		return nil, err
	}
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	if t.Verb != api.TaskTemplate {
		return nil, api.Errorf(api.CodeConflict, "makes no image").On(api.KindTask, in.Task)
	}
	if t.Cancel {
		return nil, api.Errorf(api.CodeConflict, "was cancelled").On(api.KindTask, in.Task)
	}
	args, err := templateArgs(t)
	if err != nil {
		return nil, err.On(api.KindTask, in.Task)
	}
	if args.Snapshot == "" && mayHaveRunSince(tx, t) {
		return nil, api.Errorf(api.CodeConflict, "was started or changed during the copy").On(api.KindVM, t.Object).Do("stop the VM and retry")
	}
	image := api.Image{Meta: api.Meta{ID: in.ID, Name: args.Image, Tenant: t.Tenant, Labels: args.Labels}, Format: in.Format, SHA256: in.SHA256,
		SizeBytes: in.FileBytes, Description: args.Description}
	if vm := VMs.Get(tx, t.Object); vm != nil && tx.ClusterVersion() >= Version7 {
		disk, _ := vm.Disk(args.Disk)
		image.Boot = vm.BootSettings(disk.Name)
	}
	if Pools.Get(tx, in.Pool) == nil {
		return nil, missing("pool", api.KindPool, in.Pool).On(api.KindTask, in.Task)
	}
	if _, err := Images.applyPut(tx, image); err != nil {
		return nil, err
	}
	made := Images.Get(tx, api.Key(t.Tenant, args.Image))
	if err := putTemplateFirmware(tx, made, in.Variables); err != nil {
		return nil, err
	}
	name := api.ReplicaName(made.ID, in.Node)
	Replicas.put(tx, api.Replica{Meta: api.Meta{Name: name}, Kind: api.KindImage, Of: api.Key(t.Tenant, args.Image), OfID: made.ID, Node: in.Node, Pool: in.Pool,
		State: api.ReplicaReady, SizeBytes: max(0, in.SizeBytes), UsedBytes: max(0, in.UsedBytes), FileBytes: max(0, in.FileBytes)})
	endTask(tx, t, api.TaskDone)
	Tasks.put(tx, *t)
	return made, checkDiskQuotas(tx, false)
}).forAgents()
