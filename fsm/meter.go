package fsm

import (
	"cmp"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
)

// The tables of metering. Their rows follow from other rows, so the journal omits them.
var (
	Meterings = table[api.Metering]("metering", since[api.Metering](2))
	Meters    = table[api.Meter]("meter", since[api.Meter](2))
)

// Limits of metering.
const (
	ConsumptionVMsMax    = 2000    // in one report
	meterBytesMax        = 8 << 10 // of a meter's row before it hands on the uses of the current month
	labelledOverflowsMax = 8       // after that, a footprint that lasted less than an hour is recorded without its labels
	seenEvery            = 60      // seconds between updates of Metering.Seen
	outageMin            = 5 * 60  // seconds without a log entry that count as an outage
	outagesMax           = 64
	consumptionMax       = 1 << 50 // of any value in a report
)

// meter runs after every accepted entry. It closes the footprints that the entry changed, at the entry's time.
func meter(entry *Tx) {
	if entry.ClusterVersion() == VersionMin {
		return
	}
	tx := &Tx{Index: entry.Index, Time: entry.Time, b: entry.b}
	if tx.counted(Meterings.Kind()) == 0 {
		if wantsMetering(entry) {
			Meterings.put(tx, api.Metering{Name: api.ConfigName, Month: tx.Time.Format(api.MonthLayout), Seen: tx.Time.Unix()})
			meterAll(tx)
		}
		return
	}
	noteOutage(tx)
	all := false
	for _, c := range entry.changes {
		all = meterChange(tx, c) || all
	}
	if all {
		meterAll(tx)
	}
}

// wantsMetering reports whether the entry gives the cluster its first reason to meter.
func wantsMetering(tx *Tx) bool {
	for _, kind := range []string{api.KindPriceBook, api.KindNodeCost, api.KindCostConfig, api.KindBudget, api.KindSoftwareLicense} {
		if tx.counted(kind) > 0 {
			return true
		}
	}
	return tx.counted(pricedTenants) > 0
}

func noteOutage(tx *Tx) {
	now, have := tx.Time.Unix(), Meterings.Get(tx, api.ConfigName)
	if now-have.Seen < seenEvery {
		return
	}
	m := *have
	if now/3600 != m.Seen/3600 { // backups come and go too often to be metered one by one
		for t := range Tenants.All(tx) {
			meterTenant(tx, t.ID, t)
		}
	}
	if now-m.Seen > seenEvery+outageMin {
		m.Outages = append(slices.Clone(m.Outages[max(0, len(m.Outages)+1-outagesMax):]), [2]int64{m.Seen, now})
	}
	m.Seen = now
	Meterings.put(tx, m)
}

// sides returns the rows before and after a change. Either may be nil.
func sides[T any](c change) (before, after *T) {
	if r, ok := c.before.(*row[T]); ok {
		before = &r.value
	}
	if r, ok := c.after.(*row[T]); ok {
		after = &r.value
	}
	return before, after
}

// distinct returns the values that a field had before and after a change.
func distinct[T any](c change, field func(*T) string) (values []string) {
	before, after := sides[T](c)
	for _, side := range []*T{before, after} {
		if side != nil && field(side) != "" && !slices.Contains(values, field(side)) {
			values = append(values, field(side))
		}
	}
	return values
}

// meterChange updates the meters that one change affects, or reports that it may affect all.
func meterChange(tx *Tx, c change) (all bool) {
	var vms, volumes []string
	switch c.kind {
	case api.KindVM:
		vms = distinct(c, func(vm *api.VM) string { return vm.ID })
		if len(vms) > 0 && (c.before == nil || c.after == nil) { // a standby's volumes are metered on their own
			for v := range Volumes.By(tx, "owner_vm", vms[0]) {
				volumes = append(volumes, v.ID)
			}
		}
	case api.KindInstance:
		if before, after := sides[api.Instance](c); executesOn(before) != executesOn(after) {
			vms = []string{c.key}
		}
	case api.KindSnapshot:
		vms = distinct(c, func(s *api.Snapshot) string { return s.VMID })
	case api.KindVolume:
		vms = distinct(c, func(v *api.Volume) string { return v.OwnerVM })
		volumes = distinct(c, func(v *api.Volume) string { return v.ID })
	case api.KindReplica:
		for _, id := range distinct(c, func(r *api.Replica) string { return r.OfID }) {
			if v := first(Volumes.By(tx, "id_of", id)); v != nil && v.SizeBytes == 0 {
				vms, volumes = append(vms, nameOrNone(v.OwnerVM)...), append(volumes, id)
			}
		}
	case api.KindNode:
		for _, id := range distinct(c, func(n *api.Node) string { return n.ID }) {
			meterNode(tx, id)
		}
		if before, after := sides[api.Node](c); before != nil && (after == nil || before.Lost != after.Lost) {
			for i := range Instances.By(tx, "owner", c.key) {
				vms = append(vms, i.Name)
			}
		}
	case api.KindImage, api.KindForward:
		name, _ := api.SplitKey(c.key)
		if t := Tenants.Get(tx, name); t != nil {
			meterTenant(tx, t.ID, t)
		}
	case api.KindTenant:
		before, after := sides[api.Tenant](c)
		if before != nil {
			meterTenant(tx, before.ID, after)
		}
		return before != nil && after != nil && (before.Parent != after.Parent || before.PriceBook != after.PriceBook ||
			*cmp.Or(before.Price, &api.Price{}) != *cmp.Or(after.Price, &api.Price{}))
	}
	for _, id := range vms {
		meterVM(tx, id)
	}
	for _, id := range volumes {
		meterVolume(tx, id)
	}
	return false
}

func executesOn(i *api.Instance) string {
	if i == nil || i.State != api.InstanceRunning && i.State != api.InstancePaused {
		return ""
	}
	return i.Owner
}

// BilledBytes is the size of a volume. One that takes its size from an image has it once it is created.
func BilledBytes(r Reader, v *api.Volume) int64 {
	if v.SizeBytes > 0 {
		return v.SizeBytes
	}
	return volumeBytes(r, v)
}

func pricedFootprint(r Reader, m *api.Meta) *api.Footprint {
	f := &api.Footprint{Tenant: m.Tenant, Name: m.Name, Labels: m.Labels}
	for i, t := range Lineage(r, m.Tenant) {
		if i == 0 {
			f.TenantCreated = t.Created
		} else {
			f.Parents = append(f.Parents, t.Name)
		}
		if f.PriceBook == "" && f.Price.Currency == "" {
			f.Price, f.PriceBook = *cmp.Or(t.Price, &api.Price{}), t.PriceBook
		}
	}
	return f
}

func addDisk(r Reader, f *api.Footprint, v *api.Volume) {
	if f.Disks == nil {
		f.Disks = map[string]int64{}
	}
	f.Disks[v.Pool] += BilledBytes(r, v)
}

// FootprintOf is what a VM is charged for, with its own volumes and snapshots.
func FootprintOf(r Reader, vm *api.VM) *api.Footprint {
	f := pricedFootprint(r, &vm.Meta)
	f.VMs, f.CPUs, f.MemoryBytes = 1, int64(vm.CPUs), vm.MostMemory()
	if node := executesOn(Instances.Get(r, vm.ID)); node != "" {
		if n := Nodes.Get(r, node); n != nil && !n.Lost {
			f.Node = node
		}
	}
	for v := range Volumes.By(r, "owner_vm", vm.ID) {
		addDisk(r, f, v)
	}
	for range Snapshots.By(r, "vm_id", vm.ID) {
		f.Snapshots++
	}
	return f
}

func meterVM(tx *Tx, id string) {
	var f *api.Footprint
	if vm := first(VMs.By(tx, "id_of", id)); vm != nil {
		f = FootprintOf(tx, vm)
	}
	setFootprint(tx, api.KindVM, id, f)
}

func meterVolume(tx *Tx, id string) {
	var f *api.Footprint
	if v := first(Volumes.By(tx, "id_of", id)); v != nil && meteredAlone(tx, v) {
		f = pricedFootprint(tx, &v.Meta)
		addDisk(tx, f, v)
	}
	setFootprint(tx, api.KindVolume, id, f)
}

// meteredAlone reports whether a volume is not part of a VM's footprint. Before cluster version 3, the volume of a standby
// counted twice if its VM also existed in this region.
func meteredAlone(tx *Tx, v *api.Volume) bool {
	if v.OwnerVM == "" {
		return true
	}
	return Standbys.Get(tx, v.OwnerVM) != nil && (tx.ClusterVersion() < 3 || first(VMs.By(tx, "id_of", v.OwnerVM)) == nil)
}

// meterTenant meters the backups, images and floating addresses of a tenant. t is nil if it was deleted.
func meterTenant(tx *Tx, id string, t *api.Tenant) {
	if tx.ClusterVersion() < Version7 {
		return
	}
	var f *api.Footprint
	if t != nil {
		f = pricedFootprint(tx, &api.Meta{Tenant: t.Name, Name: t.Name})
		addTenantUse(tx, f, t.Name)
	}
	if f != nil && f.BackupBytes+f.ImageBytes+f.Addresses == 0 {
		f = nil
	}
	setFootprint(tx, api.KindTenant, id, f)
}

func addTenantUse(r Reader, f *api.Footprint, tenant string) {
	f.BackupBytes = r.used(tenant).BackupDataBytes
	for image := range Images.Prefix(r, tenant+"/") {
		f.ImageBytes += imageBytes(r, image)
	}
	for forward := range Forwards.Prefix(r, tenant+"/") {
		f.Addresses += int64(len(nameOrNone(forward.Address)))
	}
}

func meterNode(tx *Tx, id string) {
	var f *api.Footprint
	if n := first(Nodes.By(tx, "id_of", id)); n != nil {
		f = &api.Footprint{Name: n.Name, Labels: n.Labels, Node: n.Name, CPUs: int64(n.Capacity.CPUs), MemoryBytes: n.Capacity.MemoryBytes}
	}
	setFootprint(tx, api.KindNode, id, f)
}

// MeterName is the name of an object's meter. Users may choose IDs, so objects of two kinds can have the same one.
func MeterName(kind, id string) string { return kind + "." + id }

// setFootprint ends the meter's current footprint and begins f; nil: the object is gone.
func setFootprint(tx *Tx, kind, id string, f *api.Footprint) {
	m := api.Meter{Name: MeterName(kind, id), ID: id, Kind: kind}
	if have := Meters.Get(tx, m.Name); have != nil {
		m = *have
	}
	if f == nil && m.Since == 0 || f != nil && m.Since != 0 && f.Equal(&m.Now) {
		return
	}
	if m.Overflows >= labelledOverflowsMax && tx.Time.Unix()-m.Since < 3600 {
		m.Now.Labels = nil
	}
	at := max(tx.Time.Unix(), m.Since) // a sweep runs at an earlier time
	m.Uses, m.Since = m.Accrued(at), 0
	if f != nil {
		m.Now, m.Since = *f, at
	}
	putMeter(tx, m)
}

// putMeter keeps rows small. It moves only the current month, so the meters of a month that is being closed stay as they are.
func putMeter(tx *Tx, m api.Meter) {
	name := m.Name + "." + moment(tx.Time)[0]
	if len(Meters.JSON(tx, m.Name)) > meterBytesMax && Meters.Get(tx, name) == nil {
		month := tx.Time.Format(api.MonthLayout)
		current := func(u api.MeteredUse) bool { return u.Month == month }
		moved := slices.DeleteFunc(slices.Clone(m.Uses), func(u api.MeteredUse) bool { return !current(u) })
		if len(moved) > 1 {
			Meters.put(tx, api.Meter{Name: name, ID: m.ID, Kind: m.Kind, Uses: moved})
			m.Uses, m.Overflows = slices.DeleteFunc(slices.Clone(m.Uses), current), m.Overflows+1
		}
	}
	Meters.put(tx, m)
}

// Consumption is the body of meter.report: what a node measured from one Unix time to another, within one hour of UTC.
type Consumption struct {
	Node   string          `json:"node"`
	Epoch  uint64          `json:"epoch"`
	From   int64           `json:"from"`
	To     int64           `json:"to"`
	Source string          `json:"source,omitzero"` // of the joules; empty: the energy is unknown
	Joules int64           `json:"joules,omitzero"` // of the whole node
	VMs    []VMConsumption `json:"vms,omitzero"`
}

// VMConsumption is one VM's part of a Consumption.
type VMConsumption struct {
	ID          string `json:"id"`
	EgressBytes int64  `json:"egress_bytes,omitzero"`
	Joules      int64  `json:"joules,omitzero"`
}

func (in *Consumption) valid(now time.Time) bool {
	ok := in.From > 0 && in.From < in.To && in.From/3600 == (in.To-1)/3600 && in.To <= now.Unix()+outageMin &&
		len(in.VMs) <= ConsumptionVMsMax && in.Joules >= 0 && in.Joules <= consumptionMax &&
		(in.Source == "" && in.Joules == 0 || slices.Contains([]string{api.PowerRedfish, api.PowerRAPL, api.PowerEstimate}, in.Source))
	left := in.Joules
	for _, vm := range in.VMs {
		left -= vm.Joules
		ok = ok && vm.Joules >= 0 && left >= 0 && vm.EgressBytes >= 0 && vm.EgressBytes <= consumptionMax
	}
	return ok
}

// ReportConsumption adds energy and traffic to the meters. It ignores a report that overlaps an earlier one, or whose month has ended
// more than api.MonthCloseDelay ago.
var ReportConsumption = effect("meter.report", func(tx *Tx, in Consumption) *api.Error {
	node, err := liveNode(tx, in.Node, in.Epoch)
	if err != nil {
		return err
	}
	if !in.valid(tx.Time) {
		return api.Invalid("body", "is not a valid report of consumption").On(api.KindNode, in.Node)
	}
	at := time.Unix(in.From, 0).UTC()
	month, day, have := at.Format(api.MonthLayout), at.Day()-1, Meters.Get(tx, MeterName(api.KindNode, node.ID))
	if have == nil || in.From < have.Through || month < Meterings.Get(tx, api.ConfigName).Month || Closable(month, tx.Time) {
		return nil
	}
	add := func(m api.Meter, change func(*api.MeteredUse)) {
		f := m.Now
		f.Node, f.VMs, f.CPUs, f.MemoryBytes, f.Disks, f.Snapshots = in.Node, 0, 0, 0, nil, 0
		var use *api.MeteredUse
		m.Uses, use = api.WithUse(m.Uses, month, &f, in.Source)
		change(use)
		putMeter(tx, m)
	}
	own := *have
	own.Through = in.To
	add(own, func(u *api.MeteredUse) {
		u.Joules, u.JoulesByHour = api.AddAt(u.Joules, day, in.Joules), api.AddAt(u.JoulesByHour, at.Hour(), in.Joules)
		u.Reported = api.AddAt(u.Reported, day, in.To-in.From)
	})
	for _, vm := range in.VMs {
		if m := Meters.Get(tx, MeterName(api.KindVM, vm.ID)); m != nil && m.ID == vm.ID {
			add(*m, func(u *api.MeteredUse) {
				u.Joules, u.EgressBytes = api.AddAt(u.Joules, day, vm.Joules), api.AddAt(u.EgressBytes, day, vm.EgressBytes)
			})
		}
	}
	return nil
}).forAgents().asDigest().from(2)
