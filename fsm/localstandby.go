package fsm

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// The tables of standbys on another node. Those in another region are in Standbys.
var (
	// LocalStandbys has a row for each VM that has a standby block.
	LocalStandbys = table[api.LocalStandby]("local_standby", since[api.LocalStandby](VersionLocalStandby),
		indexed("overwritten", func(s *api.LocalStandby) []string { return valueIf(s.Overwritten != 0, s.Name) }),
		indexed("node", func(s *api.LocalStandby) []string { return nameOrNone(s.Node) }))
	// FormerCopies is the table of api.FormerCopy.
	FormerCopies = table[api.FormerCopy]("former_copy", since[api.FormerCopy](VersionLocalStandby),
		indexed("vm_id", func(f *api.FormerCopy) []string { return []string{f.Definition.VM.ID} }),
		indexed("node", func(f *api.FormerCopy) []string { return []string{f.Node} }))
	// StandbyGarbage is the table of api.StandbyGarbage.
	StandbyGarbage = table[api.StandbyGarbage]("standby_garbage", since[api.StandbyGarbage](VersionLocalStandby))
)

func localStandbyService() service {
	return service{tables: []anyTable{LocalStandbys, FormerCopies, StandbyGarbage},
		transitions: []erasable{PrepareStandby, OpenStandbyRound, FailStandby, ReportStandbyPoint, ReportStandbyWrite,
			HaltForPromotion, PromoteStandby, OpenFormerCopy, FailFormerCopy, SaveFormerCopy, KeepFormerCopy,
			CreateStandbyStore, CollectStandbyGarbage, RateStandbyNode, EndStandbyMove, ReportStandbyVerification, AwaitStandby},
		tasks: map[string]taskHooks{
			api.TaskStandbySync:    {submit: submitStandbySync},
			api.TaskStandbyPromote: {submit: submitPromotion, ended: endPromotion},
		}}
}

// VMOfStandby is the VM that a standby belongs to.
func VMOfStandby(r Reader, s *api.LocalStandby) *api.VM { return first(VMs.By(r, "id_of", s.Name)) }

// StandbyVolumeOf is the volume that holds a copy.
func StandbyVolumeOf(r Reader, d api.StandbyDisk) *api.Volume {
	return first(Volumes.By(r, "id_of", d.Volume))
}

// editLocalStandby returns a VM with a copy of its standby's row.
func editLocalStandby(tx *Tx, vmID string) (*api.VM, *api.LocalStandby, *api.Error) {
	row := LocalStandbys.Get(tx, vmID)
	if row == nil {
		return nil, nil, api.Errorf(api.CodeNotFound, "has no standby").On(api.KindVM, api.CleanText(vmID, api.NameLengthMax))
	}
	s := *row
	s.Disks = slices.Clone(row.Disks)
	return VMOfStandby(tx, row), &s, nil
}

// diskVolumes lists the volumes of a VM in the order of its disks.
func diskVolumes(r Reader, vm *api.VM) []*api.Volume {
	var volumes []*api.Volume
	for _, key := range volumesOf(vm) {
		volumes = append(volumes, Volumes.Get(r, key))
	}
	return volumes
}

// DiskNode is the node that has the local disks of a VM; empty: they exist nowhere yet.
func DiskNode(r Reader, vm *api.VM) string {
	for _, v := range LocalVolumes(r, vm) {
		if replica := standbyReplica(r, v); replica != nil {
			return replica.Node
		}
	}
	return ""
}

// AdviseStandby gives an error its next step: to add a standby to a VM, or the reason why it cannot have one.
func AdviseStandby(r Reader, vm *api.VM, err *api.Error) *api.Error {
	if unfit := StandbyUnfit(r, vm); unfit != nil {
		return err.Do("it cannot have one: %s", unfit.Message)
	}
	return err.Do("add one: %s", cmdline.AddStandby(vm.Name).For(vm))
}

func noStandby(r Reader, vm *api.VM) *api.Error {
	err := vmConflict(vm, "has no standby")
	if r.ClusterVersion() < Version6 {
		return err.Do("add one: debvisor vm set %s --standby-rpo 1m", vm.Name)
	}
	return AdviseStandby(r, vm, err)
}

// StandbyUnfit says why a VM with these disks and settings cannot have a standby; nil: it can.
func StandbyUnfit(r Reader, vm *api.VM) *api.Error {
	if len(vm.Disks) == 0 {
		return api.Invalid("standby", "the VM has no disks to replicate").Do("add a disk, or remove the standby")
	}
	for i, v := range diskVolumes(r, vm) {
		if v != nil && !localVolume(r, v) {
			return api.Invalid("standby", "disk %s is in the shared pool %s, and a standby needs all disks in local pools",
				vm.Disks[i].Name, v.Pool).
				Do("move the disk to a local pool; a VM with only shared disks fails over without a standby")
		}
	}
	if pin := vm.Placement.Node; pin != "" {
		return api.Invalid("standby", "the VM is pinned to node %s, so it could not fail over", pin).Do("remove the pin from its placement")
	}
	if err := CaptureObstacle(r, vm); err != nil {
		return api.Invalid("standby", "%s", err.Message).Do("keep its volumes in an LVM-thin or ZFS pool")
	}
	return nil
}

// checkStandbyPolicy refuses an edit that makes a standby impossible. A VM that is being recovered is accepted, and the
// status of its standby shows the problem.
func checkStandbyPolicy(tx *Tx, before, after *api.VM) *api.Error {
	policy := after.Standby
	if policy == nil {
		endLocalStandby(tx, after)
		return nil
	}
	recovered := before == nil && slices.ContainsFunc(diskVolumes(tx, after), (*api.Volume).Restored)
	if recovered || tx.failingOver || tx.reviving || tx.restoring {
		return nil
	}
	was := cmp.Or(before, &api.VM{}).Standby
	if err := StandbyUnfit(tx, after); err != nil && (was == nil || StandbyUnfit(tx, before) == nil) {
		return err
	}
	was = cmp.Or(was, &api.StandbyPolicy{})
	if policy.Node == was.Node && policy.Pool == was.Pool {
		return nil
	}
	node := Nodes.Get(tx, policy.Node)
	pool := Pools.Get(tx, policy.Pool)
	switch {
	case policy.Node != "" && node == nil:
		return missing("standby.node", api.KindNode, policy.Node)
	case policy.Pool != "" && pool == nil:
		return missing("standby.pool", api.KindPool, policy.Pool)
	case node != nil && node.Witness:
		return api.Invalid("standby.node", "%s is a witness and holds no volumes", node.Name).Do("name another node, or omit it")
	case pool != nil && pool.SeenByAll():
		return api.Invalid("standby.pool", "%s is shared", pool.Name).Allow("a local pool")
	case node != nil && pool != nil && !pool.On(node.Name):
		return api.Invalid("standby.pool", "node %s does not have pool %s", node.Name, pool.Name).Do("see: debvisor pool list")
	}
	return nil
}

// standbyTaskVM is the VM of a task, with a copy of its standby's row.
func standbyTaskVM(tx *Tx, t *api.Task) (*api.VM, *api.LocalStandby, *api.Error) {
	vm := VMs.Get(tx, t.Object)
	if LocalStandbys.Get(tx, vm.ID) == nil {
		return nil, nil, noStandby(tx, vm)
	}
	return editLocalStandby(tx, vm.ID)
}

// unconfirmedCopy refuses to use a VM's disks while its standby may be newer; nil: they are current.
func unconfirmedCopy(r Reader, vm *api.VM) *api.Error {
	if s := LocalStandbys.Get(r, vm.ID); s == nil || !s.Unconfirmed {
		return nil
	}
	if err := ConfirmObstacle(r, vm); err != nil && safeStandbys(r) {
		return err
	}
	return vmConflict(vm, "may have failed over to its standby after the state that the cluster was restored to").
		Do("if it has not, run: debvisor standby sync %[1]s --confirm; otherwise run: debvisor standby promote %[1]s --accept-loss", vm.Name)
}

// ConfirmObstacle says why the VM's own disks cannot be confirmed as current after a cluster restore; nil: they can, or need not be.
func ConfirmObstacle(r Reader, vm *api.VM) *api.Error {
	s := LocalStandbys.Get(r, vm.ID)
	if s == nil || !s.Unconfirmed || UnreachableDisk(r, vm) == "" {
		return nil
	}
	err := vmConflict(vm, "cannot continue from its own disks, because disk %s is unreachable or lost", UnreachableDisk(r, vm))
	if i := Instances.Get(r, vm.ID); i != nil && i.Owner != "" && !nodeIsLive(r, i.Owner) && r.ClusterVersion() >= Version6 {
		return err.Do("bring its node back, or confirm that it is powered off and then %s", recoverAdvice(vm))
	}
	return err.Do("bring its node back, or %s", recoverAdvice(vm))
}

func recoverAdvice(vm *api.VM) string {
	advice := "run: debvisor vm recover " + vm.Name
	if vm.Tenant != api.DefaultTenant {
		advice += " --tenant " + vm.Tenant
	}
	return advice
}

func optionalArgs(t *api.Task, into any) *api.Error {
	if len(t.Args) == 0 {
		return nil
	}
	return argsOf(t, into)
}

func submitStandbySync(tx *Tx, t *api.Task) *api.Error {
	var args api.StandbySyncArgs
	if err := optionalArgs(t, &args); err != nil {
		return err
	}
	vm, s, err := standbyTaskVM(tx, t)
	if err != nil {
		return err
	}
	if args.Confirm && !s.Unconfirmed && safeStandbys(tx) { // the arguments of a task say whether it has confirmed anything
		t.Args = nil
	}
	if !s.Unconfirmed || !args.Confirm {
		return unconfirmedCopy(tx, vm)
	}
	if err := ConfirmObstacle(tx, vm); err != nil && safeStandbys(tx) {
		return err
	}
	if err := DisksInDoubt(tx, vm); err != nil {
		return err
	}
	setAsideStandby(tx, vm, s)
	s.Unconfirmed = false
	LocalStandbys.put(tx, *s)
	return nil
}

// distrustLocalStandbys follows a restore or a recovery of the cluster, which may have forgotten rounds and promotions.
func distrustLocalStandbys(tx *Tx) {
	for _, row := range slices.Collect(LocalStandbys.All(tx)) {
		s := *row
		s.Unconfirmed = true
		endStandbyMove(tx, VMOfStandby(tx, row), &s)
		s.Round = nil
		s.Next = nil
		s.Writing = false
		s.Overwritten = 0
		s.Held = notFinal(s.Held, s.ModifiedAt)
		LocalStandbys.put(tx, s)
	}
	for _, row := range slices.Collect(FormerCopies.All(tx)) {
		f := *row
		f.Diverged = true
		f.Baseline = ""
		f.Round = nil
		FormerCopies.put(tx, f)
	}
	for _, row := range slices.Collect(Tasks.All(tx)) {
		if row.Verb == api.TaskStandbyPromote && !row.Ended() { // it would count as the operator's decision
			abortTask(tx, *row)
		}
	}
}

func abortTask(tx *Tx, t api.Task) {
	t.Cancel = true
	endTask(tx, &t, api.TaskCancelled)
	Tasks.put(tx, t)
}

// noteShutdown makes the VMs of a node that is shut down cleanly wait for it, because its disks are intact.
func noteShutdown(tx *Tx, n *api.Node) {
	for _, i := range slices.Collect(Instances.By(tx, "owner", n.Name)) {
		if _, s, err := editLocalStandby(tx, i.Name); err == nil {
			s.ShutDown = &api.StandbyShutdown{Node: n.Name, Epoch: n.Epoch}
			LocalStandbys.put(tx, *s)
		}
	}
}

// forgetShutdown ends that wait, because an operator has given the node up.
func forgetShutdown(tx *Tx, node string) {
	for _, row := range slices.Collect(LocalStandbys.All(tx)) {
		if row.ShutDown != nil && row.ShutDown.Node == node {
			s := *row
			s.ShutDown = nil
			LocalStandbys.put(tx, s)
		}
	}
}
