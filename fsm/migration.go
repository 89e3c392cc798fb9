package fsm

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// MigrationObstacles lists, all at once, what keeps a VM from moving wherever it
// should go; nothing when it may. Placement tells the rest.
func MigrationObstacles(r Reader, vm *api.VM) []*api.Error {
	if len(vm.Devices) > 0 {
		return []*api.Error{deviceConflict(vm, "which cannot move to another node")}
	}
	if err := disksComplete(r, vm, nil); err != nil {
		return []*api.Error{err.On(api.KindVM, api.Key(vm.Tenant, vm.Name))}
	}
	if err := DisksInDoubt(r, vm); err != nil {
		return []*api.Error{err}
	}
	if disk, stored := ResizedDisk(r, vm); stored != nil && len(LocalVolumes(r, vm)) > 0 {
		return []*api.Error{vmConflict(vm, "its disk %s was resized outside debvisor", disk).Do("see: debvisor health vm/%s", vm.Name)}
	}
	if !Runnable(r, vm).On() {
		if why := notAtRest(r, vm); why != nil {
			return []*api.Error{why}
		}
		return append(boundSnapshots(r, vm), boundVolumes(r, vm)...)
	}
	var out []*api.Error
	add := func(format string, args ...any) *api.Error {
		e := vmConflict(vm, format, args...)
		out = append(out, e)
		return e
	}
	i := Instances.Get(r, vm.ID)
	if i == nil || i.Owner == "" {
		add("runs nowhere").Do("wait until it has a place: debvisor why vm/%s", vm.Name)
		return out
	}
	if m := i.Migration; m != nil {
		add("migrates from %s to %s already", i.Owner, m.To).Do("wait for task %s, or cancel it", m.Task)
	}
	if i.Pause != nil {
		_ = add("is paused").Do("resume it first: debvisor vm resume %s", vm.Name)
	} else if i.State != api.InstanceRunning && !i.Sleeping { // its node wakes it first
		add("is %s on %s", i.State, i.Owner).Allow("a VM that is running").Do("wait until it runs: debvisor why vm/%s", vm.Name)
	}
	if i.Adopting || i.AsAdopted {
		add("was adopted and runs as others started it: its disks have names that no other node has").Do(restartAdopted, vm.Name)
	}
	out = slices.Concat(out, boundSnapshots(r, vm), boundVolumes(r, vm), liveMigrationObstacles(r, vm))
	if n := Nodes.Get(r, i.Owner); n == nil || n.Lease != api.NodeLive {
		add("its node %s is not live", i.Owner).Do("wait until the node is back; a VM of a lost node cannot be moved while it may run there")
	}
	return out
}

// LocalVolumes lists the volumes of a VM that only its node sees, in the order of its disks.
func LocalVolumes(r Reader, vm *api.VM) []*api.Volume {
	var out []*api.Volume
	for _, d := range vm.Disks {
		if v := Volumes.Get(r, api.Key(vm.Tenant, d.Volume)); localVolume(r, v) {
			out = append(out, v)
		}
	}
	return out
}

func localVolume(r Reader, v *api.Volume) bool {
	if v == nil {
		return false
	}
	pool := Pools.Get(r, v.Pool)
	return pool != nil && !pool.SeenByAll()
}

// boundVolumes tells which local volumes of the VM others need where they are, or cannot be read.
func boundVolumes(r Reader, vm *api.VM) []*api.Error {
	var out []*api.Error
	for _, v := range LocalVolumes(r, vm) {
		if other := dependent(r, v); other != nil {
			out = append(out, vmConflict(vm, "volume %s has the linked clone %s, which lies with it", v.Name, other.Name).
				Do("delete the clone, or clone it in full").
				Naming(api.KindVolume, keyOf(&other.Meta)))
		}
		for stored := range Replicas.By(r, "of_id", v.ID) {
			if stored.From == "" && !stored.Delete && (stored.State == api.ReplicaLost || stored.State == api.ReplicaFailed) {
				out = append(out, vmConflict(vm, "volume %s is %s", v.Name, stored.State).Do("take the disk off the VM"))
			}
		}
	}
	return out
}

// notMigrating refuses a new use of a volume that a migration copies: what lies here goes with the
// commit, and with it all that was written or based on it meanwhile.
func notMigrating(r Reader, v *api.Volume) *api.Error {
	for stored := range Replicas.By(r, "of_id", v.ID) {
		if stored.From != "" && !stored.Delete {
			return api.Errorf(api.CodeConflict, "%s is being copied to node %s by a migration", v.Name, stored.Node).Do("wait for it, or cancel it")
		}
	}
	if node := migratingOntoStandby(r, v); node != "" {
		return api.Errorf(api.CodeConflict, "%s is being migrated to its standby on node %s", v.Name, node).Do("wait for it, or cancel it")
	}
	return nil
}

func vmConflict(vm *api.VM, format string, args ...any) *api.Error {
	return api.Errorf(api.CodeConflict, format, args...).On(api.KindVM, api.Key(vm.Tenant, vm.Name))
}

// OneError makes one refusal of several reasons.
func OneError(reasons []*api.Error, format string, args ...any) *api.Error {
	switch len(reasons) {
	case 0:
		return nil
	case 1:
		return reasons[0]
	}
	e := api.Errorf(api.CodeConflict, format, args...)
	e.Details = reasons
	return e
}

// MigrationAsked lists what speaks against asking for the migration of a VM, to that
// node or, with none, to any: that it was asked for already, and where the VM cannot go
// whatever that node has. Placement tells the rest.
func MigrationAsked(r Reader, vm *api.VM, node string) []*api.Error {
	var out []*api.Error
	i := Instances.Get(r, vm.ID)
	if node != "" {
		if Nodes.Get(r, node) == nil {
			out = append(out, api.Errorf(api.CodeNotFound, "is not a member").On(api.KindNode, node).Do("see: debvisor node list"))
		} else if MigrationSource(r, vm) == node {
			out = append(out, api.Errorf(api.CodeConflict, "the VM is there already").On(api.KindNode, node))
		}
	}
	// The task may be about a VM of the same name that was before it, and it on no node.
	key := api.Key(vm.Tenant, vm.Name)
	for other := range Tasks.By(r, "object", api.KindVM+"/"+key) {
		if other.Verb == api.TaskMigrate && !other.Ended() && (i == nil || i.Migration == nil) {
			out = append(out, api.Errorf(api.CodeConflict, "task %s is to migrate it already", other.Name).On(api.KindVM, key).Do("wait for it, or cancel it"))
		}
	}
	return out
}

// MigrationRefusal makes one answer of everything that keeps a VM from migrating: the
// reasons that were found, and those of each node if placement found none that takes it.
// A nil decision says nothing. It is nil if nothing is in the way.
func MigrationRefusal(vm *api.VM, reasons []*api.Error, d *api.Decision) *api.Error {
	if d == nil || d.Node != "" {
		return oneRefusal(vm, reasons).Reworded()
	}
	var nodes []*api.Error
	for _, c := range d.Candidates {
		nodes = append(nodes, api.Errorf(api.CodeConflict, "%s", strings.Join(c.Reasons, "; ")).On(api.KindNode, c.Node))
	}
	if len(reasons) == 0 {
		e := api.Errorf(api.CodeConflict, "%s", d.Summary).On(api.KindVM, api.Key(vm.Tenant, vm.Name)).
			Do("fix these problems, or choose another node")
		e.Details = nodes
		return e
	}
	if len(nodes) == 0 {
		return oneRefusal(vm, append(reasons, api.Errorf(api.CodeConflict, "%s", d.Summary))).Reworded()
	}
	e := oneRefusal(vm, append(reasons, nodes...)).Reworded()
	e.Message += ": " + d.Summary
	return e
}

func oneRefusal(vm *api.VM, reasons []*api.Error) *api.Error {
	if len(reasons) == 0 {
		return nil
	}
	return OneError(reasons, "cannot be migrated, for %d reasons", len(reasons)).OnMissing(api.KindVM, api.Key(vm.Tenant, vm.Name))
}

// submitMigration is the rule of a vm.migrate task.
func submitMigration(tx *Tx, t *api.Task) *api.Error {
	args, err := migrateArgs(t)
	if err != nil {
		return err
	}
	vm := VMs.Get(tx, t.Object)
	if err := LiveRefusal(tx, vm, api.CapMigrationTuning); err != nil && (args.AutoConverge || args.DowntimeLimitMS != 0) {
		return err.Do("migrate it without these options")
	}
	if err := oneRefusal(vm, append(MigrationObstacles(tx, vm), MigrationAsked(tx, vm, args.Node)...)); err != nil {
		return err
	}
	from := Nodes.Get(tx, MigrationSource(tx, vm))
	return assignStopped(tx, vm, from, from.Name+" has the VM's disks, and sends them to another node")
}

// migrateArgs reads the arguments of a vm.migrate task.
func migrateArgs(t *api.Task) (api.MigrateArgs, *api.Error) {
	var args api.MigrateArgs
	if len(t.Args) > 0 {
		if err := json.Unmarshal(t.Args, &args); err != nil {
			return args, api.Invalid("args", "are not understood: %v", err).On(api.KindTask, t.Name)
		}
	}
	if err := args.Validate(); err != nil {
		return args, api.AsError(err).OnMissing(api.KindTask, t.Name)
	}
	return args, nil
}

// MigrationBegin is the body of instance.migrate.begin, which the owner proposes.
type MigrationBegin struct {
	VM      string   `json:"vm"` // the VM's ID
	Gen     uint64   `json:"gen"`
	Node    string   `json:"node"` // the owner
	Epoch   uint64   `json:"epoch"`
	To      string   `json:"to"`
	ToEpoch uint64   `json:"to_epoch"`
	Task    string   `json:"task"`
	Volumes []string `json:"volumes,omitzero"` // IDs of those to be copied
	Off     bool     `json:"off,omitzero"`     // the VM is off, and nothing of it executes: the destination has it at once, unless its node keeps something of it

	Baseline string `json:"baseline,omitzero" since:"4"` // manifest that the standby on To holds; empty: whole disks are copied
}

// BeginMigration says that the guest is about to move. The owner stays the
// owner; the destination is to make the volumes that are copied along.
var BeginMigration = transition("instance.migrate.begin", Instances, beginMigration).forAgents()

func beginMigration(tx *Tx, in MigrationBegin) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no such VM").On(api.KindInstance, in.VM)
	}
	if in.Off == Runnable(tx, vm).On() {
		return nil, api.Errorf(api.CodeConflict, "was started or stopped meanwhile").On(api.KindInstance, in.VM)
	}
	if err := oneRefusal(vm, MigrationObstacles(tx, vm)); err != nil {
		return nil, err
	}
	to, err := liveNode(tx, in.To, in.ToEpoch)
	if err != nil {
		return nil, err
	}
	if to.Name == in.Node || to.Witness || to.Unschedulable || lacksHypervisor(tx, to, vm) {
		return nil, api.Errorf(api.CodeConflict, "takes no VM from %s", in.Node).On(api.KindNode, in.To)
	}
	task, err := migrationTask(tx, in, vm)
	if err != nil {
		return nil, err
	}
	if err := checkLicensedNode(tx, vm, in.Node, in.To); err != nil {
		return nil, err
	}
	if in.Off && YieldObstacle(tx, vm) == nil {
		return moveStopped(tx, in, have, vm, task)
	}
	if err := prepareTargetVolumes(tx, in, vm, task); err != nil {
		return nil, err
	}
	claim, err := claimDedicated(tx, vm, to)
	if err != nil {
		return nil, err
	}
	i := *have
	i.MigrationNote = ""
	i.Migration = &api.Migration{To: in.To, ToEpoch: in.ToEpoch, FromEpoch: in.Epoch, Task: in.Task, Volumes: slices.Clone(in.Volumes),
		Decision: task.Decision, StartedAt: tx.Time, Guard: GuardOn(tx, to, vm), Begun: tx.Index, Off: in.Off, Dedicated: claim}
	i.Migration.OntoStandby = in.Baseline != ""
	return Instances.put(tx, i), nil
}

// prepareTargetVolumes takes the standby at the destination, or asks that node for blank volumes.
func prepareTargetVolumes(tx *Tx, in MigrationBegin, vm *api.VM, task *api.Task) *api.Error {
	if in.Baseline != "" {
		return beginOntoStandby(tx, in, vm, task)
	}
	if err := checkMovedVolumes(tx, in, vm); err != nil {
		return err
	}
	for _, id := range in.Volumes {
		source := *Replicas.Get(tx, api.ReplicaName(id, in.Node))
		Replicas.put(tx, api.Replica{Meta: api.Meta{Name: api.ReplicaName(id, in.To)}, Kind: api.KindVolume, Of: source.Of,
			OfID: id, Node: in.To, Pool: source.Pool, State: api.ReplicaPending, SizeBytes: source.SizeBytes, From: in.Node})
	}
	return nil
}

// migrationTask is the running task that begins the migration.
func migrationTask(tx *Tx, in MigrationBegin, vm *api.VM) (*api.Task, *api.Error) {
	t, err := taskIn(tx, in.Task, api.TaskRunning)
	if err != nil {
		return nil, err
	}
	if t.Verb != api.TaskMigrate || t.Node != in.Node || t.Epoch != in.Epoch || t.Object != api.Key(vm.Tenant, vm.Name) || t.Cancel {
		return nil, api.Errorf(api.CodeConflict, "is not the one that migrates vm %s/%s", vm.Tenant, vm.Name).On(api.KindTask, in.Task)
	}
	return t, nil
}

// checkMovedVolumes refuses a migration that would leave a disk behind, or for
// which the destination lacks the pool or holds another copy.
func checkMovedVolumes(tx *Tx, in MigrationBegin, vm *api.VM) *api.Error {
	if len(in.Volumes) > api.MigrationVolumesMax {
		return api.Errorf(api.CodeLimit, "%d volumes are to be copied", len(in.Volumes)).Allow("at most %d", api.MigrationVolumesMax).On(api.KindInstance, in.VM)
	}
	for n, id := range in.Volumes {
		v := first(Volumes.By(tx, "id_of", id))
		if v == nil || slices.Contains(in.Volumes[:n], id) {
			return api.Errorf(api.CodeNotFound, "there is no such volume, or it is named twice").On(api.KindVolume, id)
		}
		key := api.Key(v.Tenant, v.Name)
		pool := Pools.Get(tx, v.Pool)
		source := Replicas.Get(tx, api.ReplicaName(id, in.Node))
		switch {
		case pool.SeenByAll() || !pool.On(in.To):
			return api.Errorf(api.CodeConflict, "pool %s is shared, or not on node %s", v.Pool, in.To).On(api.KindVolume, key)
		case source == nil || source.Delete || source.State != api.ReplicaReady || source.From != "":
			return api.Errorf(api.CodeConflict, "is not ready on node %s", in.Node).On(api.KindVolume, key)
		case Replicas.Get(tx, api.ReplicaName(id, in.To)) != nil:
			return api.Errorf(api.CodeUnavailable, "an earlier copy on node %s is still being removed", in.To).On(api.KindVolume, key).Do("try again when it is gone")
		case v.Node != "" && v.Node != in.To:
			return api.Errorf(api.CodeConflict, "is wanted on node %s", v.Node).On(api.KindVolume, key)
		}
	}
	return leftBehind(tx, in.Node, in.To, in.Volumes, vm)
}

// leftBehind refuses when a disk of the VM would not be at the destination.
func leftBehind(tx *Tx, from, to string, moved []string, vm *api.VM) *api.Error {
	for _, d := range vm.Disks {
		v := Volumes.Get(tx, api.Key(vm.Tenant, d.Volume))
		if v == nil || slices.Contains(moved, v.ID) {
			continue
		}
		pool := Pools.Get(tx, v.Pool)
		if pool.SeenByAll() && pool.On(to) {
			continue
		}
		if r := Replicas.Get(tx, api.ReplicaName(v.ID, from)); pool.SeenByAll() || r != nil && !r.Delete {
			return api.Errorf(api.CodeConflict, "disk %s would not be on node %s", d.Name, to).On(api.KindVM, api.Key(vm.Tenant, vm.Name)).
				Do("migrate with copy_storage, or choose a node that has pool %s", v.Pool).
				Unless("copy_storage", "copy its storage too, or choose a node that has its pool")
		}
	}
	return nil
}

// MigrationCommit is the body of instance.migrate.commit, which the source
// proposes once its guest is paused and has arrived at the destination, paused; of a
// VM that is off, once the destination has stored all of it.
type MigrationCommit struct {
	VM      string `json:"vm"` // the VM's ID
	Gen     uint64 `json:"gen"`
	Node    string `json:"node"` // the source
	Epoch   uint64 `json:"epoch"`
	To      string `json:"to"`
	ToEpoch uint64 `json:"to_epoch"`
	Begun   uint64 `json:"begun,omitzero"` // Migration.Begun: a later one may go the same way; 0: of an older version
}

// CommitMigration makes the destination the owner: gen grows, the copied
// volumes are its own, those of the source are to be removed, and the task is
// done. Only now may the destination let the guest go on.
var CommitMigration = transition("instance.migrate.commit", Instances, commitMigration).forAgents()

func commitMigration(tx *Tx, in MigrationCommit) (*api.Instance, *api.Error) {
	have, err := ownedInstance(tx, in.VM, in.Gen, in.Node, in.Epoch)
	if err != nil {
		return nil, err
	}
	m := have.Migration
	if m == nil || m.To != in.To || m.ToEpoch != in.ToEpoch || m.FromEpoch != in.Epoch {
		return nil, api.Errorf(api.CodeConflict, "does not migrate from %s at epoch %d to %s at epoch %d", in.Node, in.Epoch, in.To, in.ToEpoch).
			On(api.KindInstance, in.VM)
	}
	if err := sameMigration(m, in.Begun); err != nil {
		return nil, err.On(api.KindInstance, in.VM)
	}
	if m.FromOff {
		return nil, api.Errorf(api.CodeConflict, "nothing of it runs on %s any more", in.Node).On(api.KindInstance, in.VM)
	}
	if _, err := liveNode(tx, in.To, in.ToEpoch); err != nil {
		return nil, err
	}
	vm := first(VMs.By(tx, "id_of", in.VM))
	if vm == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no such VM any more").On(api.KindInstance, in.VM)
	}
	if err := leftBehind(tx, in.Node, in.To, m.Volumes, vm); err != nil {
		return nil, err
	}
	if m.OntoStandby {
		err = commitOntoStandby(tx, vm, m)
	} else {
		err = handVolumesOn(tx, m.Volumes, in.Node, in.To)
	}
	if err != nil {
		return nil, err
	}
	handSANsOver(tx, have)
	i := *have
	i.Gen, i.Owner, i.OwnerEpoch, i.AssignedAt = have.Gen+1, in.To, in.ToEpoch, tx.Time
	i.Migration, i.MigrationNote, i.Guard = nil, "", m.Guard
	i.Dedicated = m.Dedicated
	if m.OntoStandby { // otherwise the new volumes would count as replaced disks
		i.Hardware = placedHardware(tx, vm, &i)
	}
	if m.Off {
		i.Holders, i.LeftOpen = nil, nil // no storage is to shut the source out for a guest that has ended
	}
	if m.Decision != nil {
		i.Decision = m.Decision
	}
	if t := Tasks.Get(tx, m.Task); t != nil && t.State == api.TaskRunning {
		done := *t
		done.Step = "the VM is on " + in.To
		if m.OntoStandby {
			done.Step += "; its former disks on " + in.Node + " become the standby"
		}
		endTask(tx, &done, api.TaskDone)
		Tasks.put(tx, done)
	}
	return Instances.put(tx, i), nil
}

// sameMigration refuses what is about another migration than the present one.
func sameMigration(m *api.Migration, begun uint64) *api.Error {
	if begun == 0 || begun == m.Begun {
		return nil
	}
	return api.Errorf(api.CodeConflict, "migrates since entry %d: that of entry %d is over", m.Begun, begun)
}

// handVolumesOn makes the filled copies at the destination the volumes, and
// asks the source to remove its own.
func handVolumesOn(tx *Tx, ids []string, from, to string) *api.Error {
	for _, id := range ids {
		filled, source := Replicas.Get(tx, api.ReplicaName(id, to)), Replicas.Get(tx, api.ReplicaName(id, from))
		if filled == nil || filled.Delete || filled.State != api.ReplicaReady || filled.From != from || source == nil || source.Delete {
			return api.Errorf(api.CodeConflict, "its copy on node %s is not wanted any more, or not ready", to).On(api.KindVolume, id)
		}
		now, old := *filled, *source
		now.From = ""
		old.Delete, old.State = true, api.ReplicaDeleting
		Replicas.put(tx, now)
		Replicas.put(tx, old)
		if v := first(Volumes.By(tx, "id_of", id)); v != nil && cloned(v) && !v.Whole {
			whole := *v
			whole.Whole = true
			Volumes.put(tx, whole)
		}
	}
	return nil
}

// MigrationAbort is the body of instance.migrate.abort.
type MigrationAbort struct {
	VM     string `json:"vm"` // the VM's ID
	Gen    uint64 `json:"gen"`
	Node   string `json:"node"`           // who gives up: the source, or the destination
	Epoch  uint64 `json:"epoch"`          // that node's present one
	Begun  uint64 `json:"begun,omitzero"` // as in MigrationCommit
	Reason string `json:"reason,omitzero"`
}

// AbortMigration leaves the guest where it was: a commit is impossible
// afterwards. If the source's machine is off, only the destination may say so,
// and only once nothing of the guest is left there.
var AbortMigration = transition("instance.migrate.abort", Instances, abortMigration).forAgents()

func abortMigration(tx *Tx, in MigrationAbort) (*api.Instance, *api.Error) {
	i := Instances.Get(tx, in.VM)
	if i == nil {
		return nil, api.Errorf(api.CodeNotFound, "there is no such instance").On(api.KindInstance, in.VM)
	}
	m := i.Migration
	if m == nil || i.Gen != in.Gen || in.Node != i.Owner && in.Node != m.To {
		return nil, api.Errorf(api.CodeConflict, "is at gen %d and does not migrate from or to %s", i.Gen, in.Node).On(api.KindInstance, in.VM)
	}
	if err := sameMigration(m, in.Begun); err != nil {
		return nil, err.On(api.KindInstance, in.VM)
	}
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return nil, err
	}
	if m.FromOff && in.Node != m.To {
		return nil, api.Errorf(api.CodeConflict, "waits for %s: nothing of it runs here any more", m.To).On(api.KindInstance, in.VM)
	}
	return endMigration(tx, i, in.Reason), nil
}

// endMigration gives the migration up. The instance of a source that is off
// has no owner afterwards; nil: its VM was deleted, and it is gone.
func endMigration(tx *Tx, i *api.Instance, reason string) *api.Instance {
	m := i.Migration
	for _, id := range m.Volumes {
		r := Replicas.Get(tx, api.ReplicaName(id, m.To))
		if r == nil || r.From == "" {
			continue
		}
		gone := *r
		gone.Delete, gone.State = true, api.ReplicaDeleting
		Replicas.put(tx, gone)
	}
	after := *i
	after.Migration = nil
	after.MigrationNote = api.CleanText(tx.worded("the move to "+m.To+" was given up: ", "the migration to "+m.To+" was aborted: ")+
		orWord(reason, "no reason was given"), api.TextLengthMax)
	deleted := first(VMs.By(tx, "id_of", i.Name)) == nil
	if !m.FromOff || deleted && m.Unfenced { // the source may write on, and forgets the guest when it is back
		return Instances.put(tx, after)
	}
	if deleted {
		Instances.delete(tx, i.Name)
		return nil
	}
	after.Recovery = &api.Recovery{From: i.Owner, FromEpoch: m.FromEpoch, Unfenced: m.Unfenced, Since: tx.Time}
	loseMemory(tx, i.Name, i.Owner)
	return Instances.put(tx, ownerless(after, "its host "+i.Owner+" was lost"))
}

func orWord(s, otherwise string) string {
	if s == "" {
		return otherwise
	}
	return s
}

// ownerless is the instance once its owner is known not to run it any more.
func ownerless(i api.Instance, reason string) api.Instance {
	i.Owner, i.OwnerEpoch, i.State, i.Reason, i.Addresses, i.Migration, i.Guard = "", 0, api.InstancePending, reason, nil, nil, ""
	i.Pause, i.Resuming, i.Devices = nil, false, nil
	i.Dedicated = nil
	i.Sleeping = false
	i.DiskLocked = false
	i.LocksLost = false
	return i
}

// endArrivals gives up every migration to a node whose machine is off.
func endArrivals(tx *Tx, node string) {
	var arriving []*api.Instance
	for i := range Instances.By(tx, "arriving", node) {
		arriving = append(arriving, i)
	}
	for _, i := range arriving {
		endMigration(tx, i, "the machine of "+node+" is off")
	}
}
