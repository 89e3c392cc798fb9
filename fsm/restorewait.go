package fsm

import (
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// RestoreMark ends the reason of a restore whose cluster version is too old to store an api.RestoreWait. Its removed nodes then
// stand for that row, until the activation of VersionDiskRecords creates it.
const RestoreMark = " (disks not checked yet)"

const restoreWaitName = "restore"

// RestoreWaits has one row while a restored cluster cannot rule out newer disks. Read it through PendingRestore.
var RestoreWaits = table[api.RestoreWait]("restore_wait", since[api.RestoreWait](VersionDiskRecords))

// PendingRestore says what a restored cluster waits for; nil: nothing. Apply must not depend on it before VersionDiskRecords.
func PendingRestore(r Reader) *api.RestoreWait {
	if r.ClusterVersion() >= VersionDiskRecords {
		return RestoreWaits.Get(r, restoreWaitName)
	}
	return markedRestore(r)
}

func markedRestore(r Reader) *api.RestoreWait {
	wait := api.RestoreWait{Unrecorded: true}
	for removed := range RemovedNodes.All(r) {
		if strings.HasSuffix(removed.Reason, RestoreMark) {
			wait.Index = max(wait.Index, removed.Created)
			wait.CreatedAt = latest(wait.CreatedAt, removed.CreatedAt)
			wait.Awaited = sortedUnion(wait.Awaited, removed.Node)
		}
	}
	if wait.Index == 0 {
		return nil
	}
	return &wait
}

// resumeMarkedRestore is part of the activation of VersionDiskRecords.
func resumeMarkedRestore(tx *Tx) {
	if wait := markedRestore(tx); wait != nil {
		noteRewind(tx, wait.CreatedAt, false)
		awaitMembers(tx, *wait)
	}
}

// beginRestoreWait runs before a restore removes the former nodes.
func beginRestoreWait(tx *Tx) {
	if tx.ClusterVersion() < VersionDiskRecords {
		return
	}
	var wait api.RestoreWait
	if earlier := PendingRestore(tx); earlier != nil {
		wait = *earlier
	}
	wait.Index = tx.Index
	wait.Reported = nil
	wait.Renamed = nil
	wait.Confirmed = false
	awaitMembers(tx, wait)
}

// awaitNewMember runs when a node joins, because it may be a former host under a new name.
func awaitNewMember(tx *Tx) {
	if wait := RestoreWaits.Get(tx, restoreWaitName); wait != nil && !wait.Confirmed {
		awaitMembers(tx, *wait)
	}
}

func awaitMembers(tx *Tx, wait api.RestoreWait) {
	for n := range Nodes.All(tx) {
		if n.Witness {
			wait.Awaited = withoutNames(wait.Awaited, n.Name)
		} else {
			wait.Awaited = sortedUnion(wait.Awaited, n.Name)
		}
	}
	putRestoreWait(tx, wait)
}

// putRestoreWait stores the row, or deletes it if there is nothing left to wait for.
func putRestoreWait(tx *Tx, wait api.RestoreWait) {
	wait.Name = restoreWaitName
	wait.Awaited = withoutNames(wait.Awaited, wait.Reported...)
	if len(wait.Awaited) > 0 || wait.Unrecorded && !wait.Confirmed {
		RestoreWaits.put(tx, wait)
		return
	}
	RestoreWaits.delete(tx, restoreWaitName)
	if !wait.Confirmed {
		clearUnsignedZones(tx, wait.Signed)
	}
}

// clearUnsignedZones drops the check of the DS records for the zones that had no key, by the records of all hosts.
func clearUnsignedZones(tx *Tx, signed []string) {
	for _, row := range slices.Collect(DNSStates.All(tx)) {
		if row.DSUnchecked && len(row.Keys) == 0 && !slices.Contains(signed, row.Name) {
			state := *row
			state.DSUnchecked = false
			DNSStates.put(tx, state)
		}
	}
}

func sortedUnion(names []string, more ...string) []string {
	all := slices.Concat(names, more)
	slices.Sort(all)
	return slices.Compact(all)
}

func withoutNames(names []string, omitted ...string) (rest []string) {
	for _, name := range names {
		if !slices.Contains(omitted, name) {
			rest = append(rest, name)
		}
	}
	return rest
}

// MissingHosts lists the awaited hosts that are not about to report, because they have not joined or were lost since.
func MissingHosts(r Reader, wait *api.RestoreWait) (names []string) {
	for _, name := range wait.Awaited {
		if n := Nodes.Get(r, name); n == nil || n.Witness || n.Epoch > 0 && n.Lease != api.NodeLive {
			names = append(names, name)
		}
	}
	return names
}

// AwaitsHosts refuses to use the disks of a VM while a former host or a shared pool may have newer ones; nil: none may.
func AwaitsHosts(r Reader, vm *api.VM) *api.Error {
	wait := PendingRestore(r)
	if wait == nil {
		return awaitsPoolSearch(r, vm)
	}
	restored := func(v *api.Volume) bool { return v != nil && v.Created < wait.Index }
	if !slices.ContainsFunc(diskVolumes(r, vm), restored) && VMRecords.Get(r, vm.ID) == nil {
		return nil
	}
	return vmConflict(vm, "waits, because a host may have newer disks than the restored cluster knows").Do("see: debvisor health")
}

// SharedWriteRefusal refuses to change a shared pool while the original of a restored cluster may still use it; nil: it is allowed.
// pool may be nil.
func SharedWriteRefusal(r Reader, pool *api.Pool) *api.Error {
	if pool == nil || !pool.SeenByAll() || PendingRestore(r) == nil {
		return nil
	}
	return api.Errorf(api.CodeUnavailable, "is read-only until the restore of the cluster is confirmed").On(api.KindPool, pool.Name).
		Do("see: debvisor health")
}

// DisksInDoubt refuses to copy or move disks that are outdated, or may be; nil: they are current.
func DisksInDoubt(r Reader, vm *api.VM) *api.Error {
	if err := DisksRedirected(r, vm); err != nil {
		return err
	}
	if err := DisksOutdated(r, vm); err != nil || r.ClusterVersion() < VersionDiskRecords {
		return err
	}
	return AwaitsHosts(r, vm)
}

// RestoreReport is the body of restore.report.
type RestoreReport struct {
	Node   string   `json:"node"`
	Epoch  uint64   `json:"epoch"`
	Former string   `json:"former,omitzero"` // its name before the restore; empty: it has no records of this cluster
	Hosts  []string `json:"hosts,omitzero"`  // that joined after the backup
	Signed []string `json:"signed,omitzero"` // domains that it knew as signed, and that have no key now
}

// ReportRestore says that a node has reported all of its records that are ahead of the state.
var ReportRestore = effect("restore.report", func(tx *Tx, in RestoreReport) *api.Error {
	if _, err := liveNode(tx, in.Node, in.Epoch); err != nil {
		return err
	}
	have := PendingRestore(tx)
	if have == nil {
		return nil
	}
	wait := *have
	wait.Reported = sortedUnion(wait.Reported, in.Node)
	if in.Former == "" {
		wait.Unrecorded = true
	} else if Nodes.Get(tx, in.Former) == nil {
		wait.Renamed = sortedUnion(wait.Renamed, in.Former)
	}
	if !wait.Confirmed {
		wait.Awaited = sortedUnion(wait.Awaited, in.Hosts...)
	}
	for _, name := range wait.Renamed {
		if Nodes.Get(tx, name) == nil { // otherwise another host has taken the name, and has yet to report
			wait.Awaited = withoutNames(wait.Awaited, name)
		}
	}
	for _, domain := range in.Signed {
		if DNSStates.Get(tx, domain) != nil {
			wait.Signed = sortedUnion(wait.Signed, domain)
		}
	}
	if err := wait.Validate(); err != nil {
		return api.AsError(err)
	}
	putRestoreWait(tx, wait)
	return nil
}).forAgents().from(VersionDiskRecords)

// RestoreConfirm is the body of restore.confirm.
type RestoreConfirm struct {
	Lost []string `json:"lost,omitzero"` // the MissingHosts that the proposer saw
}

// ConfirmRestore gives up the missing hosts and records. The cluster still waits for the reports of the nodes that have joined.
var ConfirmRestore = effect("restore.confirm", func(tx *Tx, in RestoreConfirm) *api.Error {
	var wait api.RestoreWait
	if have := PendingRestore(tx); have != nil {
		wait = *have
		doubtFirmware(tx)
	}
	if !slices.Equal(in.Lost, MissingHosts(tx, &wait)) {
		return api.Errorf(api.CodeConflict, "the list of missing hosts has changed").Do("run the command again")
	}
	wait.Awaited = withoutNames(wait.Awaited, in.Lost...)
	wait.Confirmed = true
	giveUpSearches(tx)
	putRestoreWait(tx, wait)
	return nil
}).forUsers().from(VersionDiskRecords)
