package fsm

import (
	"github.com/debvisor/debvisor/api"
)

// The start of metering and a tenant's new prices affect every meter. Lease renewals wait behind an entry, so in a large cluster
// the leader updates the meters in steps. Each step counts from the time of that change, and readers never see a part of them.

// meterSweepRows is the most VMs and volumes that one entry meters, from cluster version 5.
const meterSweepRows = 250

// meterSweep is the one row that says which meters are still to be updated. It was created at the time of the change.
type meterSweep struct {
	api.Meta
	VM     string `json:"vm,omitzero"`     // key of the last one that is done
	Volume string `json:"volume,omitzero"` // likewise; volumes follow the VMs
}

// Validate implements api.Object.
func (*meterSweep) Validate() error { return nil }

var meterSweeps = table[meterSweep]("meter_sweep", since[meterSweep](Version5))

// meterAll starts a sweep again if one is under way, so meters that it had not reached skip the price in between.
func meterAll(tx *Tx) {
	meterSweeps.delete(tx, api.ConfigName)
	if tx.ClusterVersion() >= Version5 && VMs.Len(tx)+Volumes.Len(tx) > meterSweepRows {
		meterSweeps.put(tx, meterSweep{Name: api.ConfigName})
	} else {
		new(meterSweep).advance(tx, VMs.Len(tx)+Volumes.Len(tx))
	}
	for n := range Nodes.All(tx) {
		meterNode(tx, n.ID)
	}
	for t := range Tenants.All(tx) {
		meterTenant(tx, t.ID, t)
	}
}

// advance meters at most rows objects, and reports whether none is left.
func (s *meterSweep) advance(tx *Tx, rows int) (done bool) {
	for key := range VMs.After(tx, s.VM) {
		if rows == 0 {
			return false
		}
		rows--
		meterVM(tx, VMs.Get(tx, key).ID)
		s.VM = key
	}
	for key := range Volumes.After(tx, s.Volume) {
		if rows == 0 {
			return false
		}
		rows--
		meterVolume(tx, Volumes.Get(tx, key).ID)
		s.Volume = key
	}
	return true
}

func continueMeterSweep(tx *Tx) {
	s := *meterSweeps.Get(tx, api.ConfigName)
	if s.advance(&Tx{Index: tx.Index, Time: s.CreatedAt, b: tx.b}, meterSweepRows) {
		meterSweeps.delete(tx, s.Name)
	} else {
		meterSweeps.put(tx, s)
	}
}

var sweepMeters = effect("meter.sweep", func(tx *Tx, _ struct{}) *api.Error {
	if meterSweeps.Len(tx) > 0 {
		continueMeterSweep(tx)
	}
	return nil
}).asDigest().from(Version5)

// NextMeterSweep returns the entry that updates more meters. If none is due, changed closes when one may be.
func NextMeterSweep(view *View) (_ Entry, due bool, changed <-chan struct{}) {
	return sweepMeters.Entry(struct{}{}), meterSweeps.Len(view) > 0, meterSweeps.Watch(view)
}

// WithCurrentMeters returns the view as it will be once the leader has updated all meters.
func WithCurrentMeters(view *View) *View {
	if meterSweeps.Len(view) == 0 {
		return view
	}
	copied := &generation{db: view.db.Snapshot()}
	b := newBatch(nil, copied) // meters have no rules
	defer b.txn.Abort()
	tx := &Tx{Index: view.Index(), Time: view.Time(), b: b}
	for meterSweeps.Len(tx) > 0 {
		continueMeterSweep(tx)
	}
	b.commit()
	return copied.view()
}
