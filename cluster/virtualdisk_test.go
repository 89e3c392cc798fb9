//go:build !race

package cluster_test

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/cluster"
)

// virtualDisk has the log of a node that loses its power: what was written then is
// gone unless it had reached the disk. One that lies says so of what reaches it later.
type virtualDisk struct {
	t   *testing.T
	lie time.Duration // for so long what is said to be on the disk is not

	slowDeletion atomic.Int64 // the time that each deletion takes

	mu      sync.Mutex // guards what follows
	mem     raft.LogStore
	under   raft.LogStore
	off     bool
	pending []diskWrite
	slow    time.Duration   // that each write takes
	stored  func(*raft.Log) // hears of each entry; nil: nobody does
}

// lyingDisk is the bug that such a disk is, where it is planted.
const lyingDisk = "the log is not synced"

type diskWrite struct {
	at time.Time
	do func() error
}

func (d *virtualDisk) attach(cfg *cluster.Config) {
	cfg.WrapLog = func(store raft.LogStore) raft.LogStore {
		mem := inMemory(d.t, store)
		d.mu.Lock()
		defer d.mu.Unlock()
		d.mem, d.under, d.off, d.pending = mem, store, false, nil
		return d
	}
	cfg.FailJournal = func() error {
		d.mu.Lock()
		defer d.mu.Unlock()
		if d.off {
			return errNoPower
		}
		return nil
	}
}

var errNoPower = errors.New("the power is off")

// takes sets how long each write takes.
func (d *virtualDisk) takes(slow time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.slow = slow
}

// onStore tells of each entry that is written.
func (d *virtualDisk) onStore(hear func(*raft.Log)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.stored = hear
}

// powerOff is the moment after which nothing reaches the disk.
func (d *virtualDisk) powerOff() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := d.flush(); err != nil {
		d.t.Error(err)
	}
	d.off, d.pending = true, nil
}

// flush writes what is due. The caller holds mu.
func (d *virtualDisk) flush() error {
	for len(d.pending) > 0 && !d.pending[0].at.After(time.Now()) {
		if err := d.pending[0].do(); err != nil {
			return err
		}
		d.pending = d.pending[1:]
	}
	return nil
}

// change does something to the memory now, and to the disk when it is due.
func (d *virtualDisk) change(do func(raft.LogStore) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err := do(d.mem); err != nil || d.off {
		return err
	}
	under := d.under
	d.pending = append(d.pending, diskWrite{time.Now().Add(d.lie), func() error { return do(under) }})
	return d.flush()
}

func (d *virtualDisk) read() raft.LogStore {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.mem
}

func (d *virtualDisk) FirstIndex() (uint64, error)               { return d.read().FirstIndex() }
func (d *virtualDisk) LastIndex() (uint64, error)                { return d.read().LastIndex() }
func (d *virtualDisk) GetLog(index uint64, into *raft.Log) error { return d.read().GetLog(index, into) }
func (d *virtualDisk) StoreLog(l *raft.Log) error                { return d.StoreLogs([]*raft.Log{l}) }

func (d *virtualDisk) StoreLogs(logs []*raft.Log) error {
	d.mu.Lock()
	hear, slow := d.stored, d.slow
	d.mu.Unlock()
	<-time.After(slow)
	kept := make([]*raft.Log, len(logs)) // Raft goes on using those that it passed
	for i, l := range logs {
		if hear != nil {
			hear(l)
		}
		one := *l
		kept[i] = &one
	}
	return d.change(func(s raft.LogStore) error { return s.StoreLogs(kept) })
}

func (d *virtualDisk) DeleteRange(from, to uint64) error {
	if slow := d.slowDeletion.Load(); slow > 0 {
		<-time.After(time.Duration(slow))
	}
	return d.change(func(s raft.LogStore) error { return s.DeleteRange(from, to) })
}
