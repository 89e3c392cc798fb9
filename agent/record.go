package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// record is what this machine must not forget about a guest: it is written
// and synced before the guest starts and dropped after its domain is removed.
type record struct {
	Gen     uint64   `json:"gen"`              // highest that was accepted here
	Volumes []string `json:"volumes,omitzero"` // IDs that the guest may write to
	Reads   []string `json:"reads,omitzero"`   // those of them that it was given to read only
	Bridges []string `json:"bridges,omitzero"`
	Moving  bool     `json:"moving,omitzero"` // a migration has begun, and may have paused the guest

	Ports []plugins.Port `json:"ports,omitzero"` // of the guest, as it was started

	Secrets map[string]uint64 `json:"secrets,omitzero"` // version of each secret that the guest's seed was made with

	Opening bool `json:"opening,omitzero"` // the guest is being started, and its storage may not know yet whom to shut out

	Opened bool                `json:"opened,omitzero"` // since it was started, or has arrived, the cluster knows who the guest is to its storage
	Before []api.StorageHolder `json:"before,omitzero"` // who had its disks open before it: none of them is the guest

	Freezing bool `json:"freezing,omitzero"` // a task has frozen the guest's file systems, or was about to, and has not thawed them

	// Restart is the task that stops the guest which started at RestartFrom.
	// A later start is the outcome of that task.
	Restart     string    `json:"restart,omitzero"`
	RestartFrom time.Time `json:"restart_from,omitzero"`

	Leased bool `json:"leased,omitzero"` // the cluster may count on the lease to end the guest, even if an old replica does not say so
	// Switching says that the running guest is being protected or released: the cluster does not count on the lease for it, and
	// the supervisor may or may not have it.
	Switching bool `json:"switching,omitzero"`

	Redirects []api.Redirect `json:"redirects,omitzero"` // as last seen while the guest ran

	Held bool `json:"held,omitzero"` // see holdGuarded

	Paused bool `json:"paused,omitzero"` // the guest was paused for a user, or was about to be, and has not run since

	Captured bool `json:"captured,omitzero"` // a backup may have left something attached to the running guest

	Loads  string `json:"loads,omitzero"`  // the task that starts the guest from the memory of a snapshot
	Loaded bool   `json:"loaded,omitzero"` // it has all of that memory

	Left bool `json:"left,omitzero"` // the guest was ended because this node was stopped

	// Move is a copy of one of the guest's disks in another pool: it goes on by
	// itself while the guest executes, and is brought to an end whatever becomes of
	// the task that asked for it.
	Move *diskMove `json:"move,omitzero"`
}

// records are kept in memory and in one file each, named ID.json.
type records struct {
	root *os.Root

	mu    sync.Mutex // guards the map; a record is replaced, never written into
	known map[string]record
}

const recordSuffix = ".json"

func openRecords(dir string) (*records, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the agent's records: %w", err)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, fmt.Errorf("open the agent's records: %w", err)
	}
	r := &records{root: root, known: map[string]record{}}
	entries, err := fs.ReadDir(root.FS(), ".")
	if err != nil {
		return nil, fmt.Errorf("list the agent's records: %w", err)
	}
	for _, e := range entries {
		id, ok := strings.CutSuffix(e.Name(), recordSuffix)
		if !ok {
			continue // cut off while it was written; the one before counts
		}
		raw, err := root.ReadFile(e.Name())
		var one record
		if err == nil {
			err = json.Unmarshal(raw, &one)
		}
		if err != nil {
			return nil, fmt.Errorf("agent record %s is corrupt: %w; make sure its VM is off, then delete the file",
				filepath.Join(dir, e.Name()), err)
		}
		r.known[id] = one
	}
	return r, nil
}

func (r *records) find(id string) (record, bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	one, ok := r.known[id]
	return one, ok
}

// put makes the record durable. Calls for the same ID are serialized by the
// queue.
func (r *records) put(id string, one record) error {
	raw, err := json.Marshal(one)
	if err != nil {
		return fmt.Errorf("encode record of VM %s: %w", id, err)
	}
	if err := plugins.ReplaceFile(r.root, id+recordSuffix, raw); err != nil {
		return fmt.Errorf("write record of VM %s: %w", id, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.known[id] = one
	return nil
}

func (r *records) drop(id string) error {
	if _, ok := r.find(id); !ok {
		return nil
	}
	if err := r.root.Remove(id + recordSuffix); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("remove record of VM %s: %w", id, err)
	}
	if err := plugins.SyncFolder(r.root); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.known, id)
	return nil
}

// ids lists the guests that there are records of.
func (r *records) ids() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Collect(maps.Keys(r.known))
}

// users lists the guests that may write to the volume.
func (r *records) users(volume string) []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	var out []string
	for id, one := range r.known {
		if slices.Contains(one.Volumes, volume) {
			out = append(out, id)
		}
	}
	return out
}

// seededWith lists, by guest, the secrets that its seed was made with.
func (r *records) seededWith() map[string][]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string][]string{}
	for id, one := range r.known {
		if len(one.Secrets) > 0 {
			out[id] = slices.Sorted(maps.Keys(one.Secrets))
		}
	}
	return out
}

// moves reports whether a guest's disk is being moved.
func (r *records) moves(volume string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, one := range r.known {
		if one.Move != nil && one.Move.ID == volume {
			return true
		}
	}
	return false
}

// bridges lists what guests of this machine plug into.
func (r *records) bridges() map[string]bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]bool{}
	for one := range maps.Values(r.known) {
		for _, b := range one.Bridges {
			out[b] = true
		}
	}
	return out
}

// ports is the ports of every guest, by its ID.
func (r *records) ports() map[string][]plugins.Port {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string][]plugins.Port{}
	for id, one := range r.known {
		if len(one.Ports) > 0 {
			out[id] = one.Ports
		}
	}
	return out
}

// macs finds which of these guests has a MAC.
func (r *records) macs(guests []plugins.Domain) map[string]string {
	r.mu.Lock()
	defer r.mu.Unlock()
	out := map[string]string{}
	for i := range guests {
		for _, p := range r.known[guests[i].ID].Ports {
			out[p.MAC] = guests[i].ID
		}
	}
	return out
}
