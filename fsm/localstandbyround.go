package fsm

import (
	"cmp"
	"fmt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/standby/lib/standbystate"
)

// The steps of a round leave no audit record, because each VM has thousands a day. They have no request ID either, so each
// is refused when it arrives a second time.

// StandbySourceProblem says why the disks of a VM cannot be replicated now; empty: they can. passing is true if that ends without help.
func StandbySourceProblem(r Reader, vm *api.VM) (why string, passing bool) {
	if err := unconfirmedCopy(r, vm); err != nil {
		return "the VM " + err.Message + "; " + err.Next, false
	}
	if err := StandbyUnfit(r, vm); err != nil {
		return err.Message, false
	}
	if disk := UnreachableDisk(r, vm); disk != "" {
		return fmt.Sprintf("disk %s on node %s is unreachable or lost", disk, DiskNode(r, vm)), false
	}
	i := Instances.Get(r, vm.ID)
	switch {
	case i == nil || !nodeIsLive(r, i.Owner):
		return "the VM has no node", i == nil || i.Decision == nil || i.Decision.Node != "" || i.Recovery != nil
	case i.Migration != nil:
		return "the VM is migrating", true
	case Restoring(r, vm) || Importing(r, vm) || reverting(r, keyOf(&vm.Meta), "") != nil:
		return "the VM's disks are being restored", !RestoreFailed(r, vm)
	}
	for _, v := range diskVolumes(r, vm) {
		if replica := standbyReplica(r, v); replica != nil && replica.State == api.ReplicaFailed {
			return fmt.Sprintf("volume %s has failed: %s", v.Name, replica.Reason), false
		}
		if madeReplica(r, v) == nil || movedBy(r, keyOf(&v.Meta)) != nil {
			return "volume " + v.Name + " is being created or moved", true
		}
	}
	return "", false
}

// StandbyTargetProblem is StandbySourceProblem for the node, the volumes and the store of a standby.
func StandbyTargetProblem(r Reader, vm *api.VM, s *api.LocalStandby) (why string, passing bool) {
	if why := standbyNodeProblem(r, vm, s); why != "" {
		return why, s.Node == ""
	}
	for _, d := range s.Disks {
		v := StandbyVolumeOf(r, d)
		switch replica := standbyReplica(r, v); {
		case replica.State == api.ReplicaFailed:
			return fmt.Sprintf("volume %s on node %s has failed: %s", v.Name, s.Node, replica.Reason), false
		case replica.State != api.ReplicaReady:
			return "volume " + v.Name + " is being created", true
		case replica.SizeBytes < v.SizeBytes && replica.Reason != "":
			return fmt.Sprintf("volume %s on node %s cannot grow: %s", v.Name, s.Node, replica.Reason), false
		case replica.SizeBytes < v.SizeBytes:
			return "volume " + v.Name + " is being grown", true
		}
	}
	return StandbyStoreProblem(r, s.Node)
}

// standbyNodeProblem says why a standby's volumes are of no use; empty: they are reachable on another node.
func standbyNodeProblem(r Reader, vm *api.VM, s *api.LocalStandby) string {
	node := copyNode(r, s.Disks)
	switch {
	case s.Node == "":
		return "the standby has no node yet"
	case CopyLost(r, s.Disks):
		return "a volume of the standby on node " + s.Node + " is lost"
	case !nodeIsLive(r, node):
		return "the standby's node " + node + " is unreachable"
	case node == DiskNode(r, vm):
		return "the VM has moved to its standby's node " + node
	}
	return ""
}

// copyNode is the node that has these volumes. After a cluster restore, it may have joined under another name.
func copyNode(r Reader, disks []api.StandbyDisk) string {
	if len(disks) == 0 || CopyLost(r, disks) {
		return ""
	}
	return standbyReplica(r, StandbyVolumeOf(r, disks[0])).Node
}

// StandbySender is the node whose point the open round of a standby would accept; empty: there is no such round.
func StandbySender(r Reader, s *api.LocalStandby) string {
	i := Instances.Get(r, s.Name)
	if s.Round == nil || i == nil || i.Gen != s.Round.Gen || !nodeIsLive(r, i.Owner) || Nodes.Get(r, i.Owner).Epoch != s.Round.Epoch {
		return ""
	}
	return i.Owner
}

// StandbyStep is the body of the leader's entries about rounds.
type StandbyStep struct {
	Name     string `json:"name"`     // of the standby or the former copy
	Revision uint64 `json:"revision"` // of its row
	Error    string `json:"error,omitzero"`
}

func editStandbyAt(tx *Tx, in StandbyStep) (*api.VM, *api.LocalStandby, *api.Error) {
	vm, s, err := editLocalStandby(tx, in.Name)
	if err == nil && s.Modified != in.Revision {
		err = vmConflict(vm, "its standby has changed in the meantime")
	}
	return vm, s, err
}

// OpenStandbyRound asks the node of a VM for a point.
var OpenStandbyRound = effect("standby.round", func(tx *Tx, in StandbyStep) *api.Error {
	vm, s, err := editStandbyAt(tx, in)
	if err != nil {
		return err
	}
	source, _ := StandbySourceProblem(tx, vm)
	target, _ := StandbyTargetProblem(tx, vm, s)
	if source != "" || target != "" || s.Next != nil || StandbyUnprepared(tx, vm, s) {
		return vmConflict(vm, "cannot be replicated now: %s", cmp.Or(source, target, "its standby is being written or prepared"))
	}
	i := Instances.Get(tx, vm.ID)
	s.Round = &api.StandbyRound{Number: tx.Index, Time: tx.Time, Store: StandbyStore(tx, s.Node).Name, Gen: i.Gen,
		Epoch: Nodes.Get(tx, i.Owner).Epoch, Final: GuestOff(tx, vm)}
	LocalStandbys.put(tx, *s)
	return nil
}).asDigest().from(VersionLocalStandby)

// FailStandby records why the leader cannot prepare a standby or open a round.
var FailStandby = effect("standby.fail", func(tx *Tx, in StandbyStep) *api.Error {
	_, s, err := editStandbyAt(tx, in)
	if err != nil {
		return err
	}
	s.Round = nil
	noteStandbyError(tx, s, tx.Index, in.Error)
	LocalStandbys.put(tx, *s)
	return nil
}).asDigest().from(VersionLocalStandby)

func noteStandbyError(tx *Tx, s *api.LocalStandby, attempt uint64, text string) {
	s.Error = api.CleanText(text, api.TextLengthMax)
	s.Failed = attempt
	s.FailedAt = tx.Time
}

// PointReport is the result of a node's attempt to write a point into a store.
type PointReport struct {
	Name    string            `json:"name"` // of the standby or the former copy
	Round   uint64            `json:"round"`
	Node    string            `json:"node"`
	Epoch   uint64            `json:"epoch"`
	Content api.BackupContent `json:"content,omitzero"`
	Error   string            `json:"error,omitzero"`
}

// ReportStandbyPoint ends a round on the VM's node. A point of other disks than the standby has is dropped.
var ReportStandbyPoint = effect("standby.point", func(tx *Tx, in PointReport) *api.Error {
	vm, s, err := editLocalStandby(tx, in.Name)
	if err != nil {
		return err
	}
	if in.Node == "" || StandbySender(tx, s) != in.Node || s.Round.Number != in.Round || s.Round.Epoch != in.Epoch {
		return vmConflict(vm, "has no open round %d on node %.64q", in.Round, in.Node)
	}
	point := api.StandbyPoint{StandbyRound: *s.Round, Content: in.Content}
	point.Final = point.Final && in.Content.Stopped
	point.Content.FullRead = api.CleanText(in.Content.FullRead, api.TextLengthMax)
	s.Round = nil
	switch {
	case in.Error != "":
		noteStandbyError(tx, s, in.Round, in.Error)
	case pointFits(tx, s, &in.Content):
		s.Next = &point
		s.Error = ""
	case !StandbyUnprepared(tx, vm, s):
		noteStandbyError(tx, s, in.Round, "the VM's disks differ in size or number from those that the cluster has recorded")
	}
	if s.Held != nil || s.Next == nil { // a first point replaces nothing
		addGarbage(tx, point.Store, in.Content.AddedBytes)
	}
	LocalStandbys.put(tx, *s)
	return nil
}).forAgents().asDigest().from(VersionLocalStandby)

// pointFits reports whether a point has exactly one disk for each volume of a standby, and none is too large.
func pointFits(r Reader, s *api.LocalStandby, content *api.BackupContent) bool {
	for _, d := range s.Disks {
		held := content.DiskOfVolume(d.Source)
		if held == nil || api.CheckName("", held.Name) != nil || held.SizeBytes > volumeBytes(r, StandbyVolumeOf(r, d)) {
			return false
		}
	}
	return len(content.Disks) == len(s.Disks) && api.IsUUID(content.Manifest)
}

// The steps of the node that writes a point to a standby's volumes.
const (
	WriteBegin   = "begin"   // before the first write; no VM starts from the volumes until WriteDone
	WriteDone    = "done"    // all writes are durable
	WriteFailed  = "failed"  // the node will try again
	WriteDiscard = "discard" // the point cannot be written; after WriteBegin, the standby is then rebuilt
)

// WriteReport is the body of standby.write.
type WriteReport struct {
	VM    string `json:"vm"` // ID
	Round uint64 `json:"round"`
	Node  string `json:"node"`
	Epoch uint64 `json:"epoch"`
	Step  string `json:"step"`
	Error string `json:"error,omitzero"`

	Overwritten uint64 `json:"overwritten,omitzero" since:"4"` // of the standby, because an aborted migration repeats a round's number
}

// ReportStandbyWrite records the progress of a standby's node with the next point.
var ReportStandbyWrite = effect("standby.write", func(tx *Tx, in WriteReport) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	vm, s, err := editLocalStandby(tx, in.VM)
	if err != nil {
		return err
	}
	if s.Node != in.Node || s.Next == nil || s.Next.Number != in.Round || in.Step == WriteDone && !standbystate.Of(s).Mixed() {
		return vmConflict(vm, "has no round %d to write on node %s", in.Round, in.Node)
	}
	if s.Overwritten != in.Overwritten || StandbyReceiving(tx, s) {
		return vmConflict(vm, "has begun a migration onto its standby in the meantime")
	}
	switch in.Step {
	case WriteBegin:
		s.Writing = true
		s.Error = ""
	case WriteDone:
		for i, d := range s.Disks {
			s.Disks[i].Holds = s.Next.Content.DiskOfVolume(d.Source).Name
		}
		if s.Stored != nil {
			addGarbage(tx, s.Stored.Store, s.Stored.Content.DataBytes)
			s.Stored = nil
		}
		s.Held = s.Next
		s.Next = nil
		s.Writing = false
		s.Overwritten = 0
		s.Error = ""
	case WriteFailed:
		noteStandbyError(tx, s, tx.Index, in.Error)
	case WriteDiscard:
		s.Next = nil
		noteStandbyError(tx, s, in.Round, in.Error)
	default:
		return api.Invalid("step", "is %.32q", in.Step).Allow("begin, done, failed, discard")
	}
	LocalStandbys.put(tx, *s)
	return nil
}).forAgents().asDigest().from(VersionLocalStandby)
