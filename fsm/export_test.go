package fsm

import (
	"fmt"

	"github.com/debvisor/debvisor/api"
)

// RememberAtMost sets how many request IDs f remembers at once.
func RememberAtMost(f *FSM, n int) { f.current.Load().requests.max = n }

// Remembered is how many request IDs f remembers.
func Remembered(f *FSM) int { return f.current.Load().requests.len() }

// KeepRecent sets how many bytes of records f keeps for event streams.
func KeepRecent(f *FSM, bytes int) { f.recent.most = bytes }

// AllowSince lets an operation of f wait for a cluster version.
func AllowSince(f *FSM, op string, version uint32) { f.registry.commands[op].since = version }

// StoreVM gives f an operation that stores a VM as it is, as versions that knew
// fewer rules may have left one.
func StoreVM(f *FSM) Command[api.VM] {
	store := effect("vm.store", func(tx *Tx, vm api.VM) *api.Error {
		VMs.put(tx, vm)
		return nil
	})
	erased := store.erase()
	f.registry.commands[store.op] = &erased
	return store
}

// AddHistory gives every VM a backup in a store for each of some days, and the tasks of the last week.
func AddHistory(f *FSM, store string, days int) {
	b := newBatch(f.registry, f.current.Load())
	for vm := range VMs.All(f.Read()) {
		tx := &Tx{Index: b.sys.Index, Time: b.sys.Time, b: b}
		def := BackupDefinitions.put(tx, api.BackupDefinition{Meta: api.Meta{Name: vm.ID}, VM: *vm})
		var disks []api.BackupDisk
		for _, d := range vm.Disks {
			v := Volumes.Get(tx, api.Key(vm.Tenant, d.Volume))
			disks = append(disks, api.BackupDisk{Name: d.Name, SizeBytes: v.SizeBytes, Pool: v.Pool, VolumeID: v.ID})
		}
		for day := range days {
			at := tx.Time.AddDate(0, 0, -day-1)
			name := fmt.Sprint(vm.Name, at.Format("-20060102-150405"))
			Backups.put(tx, api.Backup{Meta: api.Meta{Tenant: vm.Tenant, Name: name}, VM: vm.Name, VMID: vm.ID, Store: store,
				State: api.BackupReady, Definition: def.Name, BackupContent: api.BackupContent{Manifest: tx.NewID("", name), Time: at, Disks: disks}})
			if day < 7 {
				task := api.Task{Meta: api.Meta{Name: name}, Verb: api.TaskBackup, Kind: api.KindVM, Object: keyOf(&vm.Meta),
					State: api.TaskDone, Node: "node1", EndedAt: at}
				Tasks.put(tx, task)
				task.Name += "-pruned"
				task.Verb, task.Kind, task.Object = api.TaskMaintainStore, api.KindBackupStore, store
				Tasks.put(tx, task)
			}
		}
	}
	b.commit()
}

type countedRows struct {
	rowIterator
	count func()
}

func (c countedRows) Next() any {
	row := c.rowIterator.Next()
	if row != nil {
		c.count()
	}
	return row
}

// CountRows tries an entry, and returns the rows that it scans, by kind, and the rows that it writes.
func CountRows(f *FSM, e Entry) (scanned map[string]int, written int) {
	b := newBatch(f.registry, f.copied())
	defer b.txn.Abort()
	scanned = map[string]int{}
	b.observe = func(kind string, rows rowIterator) rowIterator { return countedRows{rows, func() { scanned[kind]++ }} }
	b.sys.Index++
	if _, _, err := b.apply(Committed{Index: b.sys.Index}, &e); err != nil {
		panic(err)
	}
	return scanned, len(b.written)
}

// AddNode adds a member without a join token, unless it exists.
func AddNode(f *FSM, node NodeJoin) {
	b := newBatch(f.registry, f.current.Load())
	_, _ = addNode(&Tx{Index: b.sys.Index, Time: b.sys.Time, b: b}, node)
	b.commit()
}

// CopyRows adds the rows of some kinds that a state lacks.
func CopyRows(to, from *FSM, kinds ...string) {
	b := newBatch(to.registry, to.current.Load())
	for _, kind := range kinds {
		for key, row := range from.registry.byKind[kind].untyped().rowsOf(from.Read().txn) {
			if to.Read().row(kind, key) == nil {
				b.set(rowRef{kind, key}, nil, row)
			}
		}
	}
	b.commit()
}
