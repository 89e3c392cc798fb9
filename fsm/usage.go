package fsm

import "github.com/debvisor/debvisor/api"

// MeasurementsMax is how many volumes one replica.measure holds.
const MeasurementsMax = 256

// Measurement is what a node has found of one volume.
type Measurement struct {
	Replica    string `json:"replica"`
	Revision   uint64 `json:"revision"` // of the row, read before the node looked
	UsedBytes  int64  `json:"used_bytes,omitzero"`
	FoundBytes int64  `json:"found_bytes,omitzero"` // see api.Replica
}

// Measurements is the body of replica.measure.
type Measurements struct {
	Node    string        `json:"node"`
	Epoch   uint64        `json:"epoch"`
	Volumes []Measurement `json:"volumes"`
}

// MeasureReplicas records the space that volumes take. It skips rows that have changed since they were measured.
var MeasureReplicas = effect("replica.measure", func(tx *Tx, in Measurements) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	for _, m := range in.Volumes[:min(len(in.Volumes), MeasurementsMax)] {
		have := Replicas.Get(tx, m.Replica)
		if have == nil || have.Modified != m.Revision || !Measures(tx, have, in.Node) {
			continue
		}
		r := *have
		r.UsedBytes = max(0, m.UsedBytes)
		r.FoundBytes = max(0, m.FoundBytes)
		Replicas.put(tx, r)
	}
	return nil
}).forAgents().from(Version6)

// Measures reports whether a node is the one that measures a volume. In a shared pool, that is the node of its VM, if there is one.
func Measures(rd Reader, r *api.Replica, node string) bool {
	if r.Kind != api.KindVolume || r.State != api.ReplicaReady || r.Delete || r.From != "" {
		return false
	}
	if pool := Pools.Get(rd, r.Pool); pool != nil && pool.SeenByAll() {
		for vm := range VMs.By(rd, "volume", r.Of) {
			if i := Instances.Get(rd, vm.ID); i != nil && i.Owner != "" {
				return i.Owner == node
			}
		}
	}
	return r.Node == node
}

// ResizedDisk finds a disk of a VM that was resized outside debvisor, and its replica; nil: there is none.
func ResizedDisk(rd Reader, vm *api.VM) (disk string, _ *api.Replica) {
	for i, v := range diskVolumes(rd, vm) {
		if v == nil {
			continue
		}
		for r := range Replicas.By(rd, "of_id", v.ID) {
			if !r.Delete && r.FoundBytes > 0 && (r.FoundBytes < r.SizeBytes || r.FoundBytes > max(r.SizeBytes, v.SizeBytes)) {
				return vm.Disks[i].Name, r
			}
		}
	}
	return "", nil
}
