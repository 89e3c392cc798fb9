package agent

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// ask is what somebody had this node do with a VM while nobody led. It overrules the
// power of that revision of the VM until the cluster has heard of it.
type ask struct {
	api.ShutdownOptions
	Power    string    `json:"power"`
	Gen      uint64    `json:"gen"`
	Revision uint64    `json:"revision"`
	At       time.Time `json:"at"`
	From     time.Time `json:"from,omitzero"`    // start of the guest that executed then
	Started  bool      `json:"started,omitzero"` // a later guest has executed since: should it end, nobody asked for another
}

// asks are kept in memory and in one file beside the agent's records.
type asks struct {
	root *os.Root
	news chan struct{} // holds a token once there is something to hand in

	mu    sync.Mutex // guards all below, and the file
	known map[string]ask
	said  map[string]string // why the guest has not started yet
}

const askedName = "asked"

func openAsks(root *os.Root) (*asks, error) {
	a := &asks{root: root, news: make(chan struct{}, 1), known: map[string]ask{}, said: map[string]string{}}
	raw, err := root.ReadFile(askedName)
	if errors.Is(err, fs.ErrNotExist) {
		return a, nil
	}
	if err == nil {
		err = json.Unmarshal(raw, &a.known)
	}
	if err != nil {
		return nil, fmt.Errorf("the local power requests in %s are corrupt: %w; delete the file to use the cluster's desired state",
			filepath.Join(root.Name(), askedName), err)
	}
	return a, nil
}

func (a *asks) find(id string) (ask, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	one, ok := a.known[id]
	return one, ok
}

// all is every ask by the VM's ID.
func (a *asks) all() map[string]ask {
	a.mu.Lock()
	defer a.mu.Unlock()
	return maps.Clone(a.known)
}

// put makes the ask durable in the place of an earlier one.
func (a *asks) put(id string, one ask) error {
	err := a.change(func(known map[string]ask) { known[id] = one })
	if err == nil {
		select {
		case a.news <- struct{}{}:
		default:
		}
	}
	return err
}

// started notes that the guest has started that was asked for.
func (a *asks) started(id string, one ask) error {
	return a.change(func(known map[string]ask) {
		if known[id].At.Equal(one.At) {
			one.Started = true
			known[id] = one
		}
	})
}

// drop forgets what was asked at that time, and nothing later.
func (a *asks) drop(id string, at time.Time) error {
	return a.change(func(known map[string]ask) {
		if known[id].At.Equal(at) {
			delete(known, id)
		}
	})
}

func (a *asks) change(f func(known map[string]ask)) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	next := maps.Clone(a.known)
	f(next)
	raw, err := json.Marshal(next)
	if err == nil {
		err = plugins.ReplaceFile(a.root, askedName, raw)
	}
	if err != nil {
		return fmt.Errorf("save local power request: %w", err)
	}
	a.known = next
	clear(a.said)
	return nil
}

// say keeps for people why the guest has not started yet.
func (a *asks) say(id, why string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.said[id] = why
}

func (a *asks) note(id string) string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.said[id]
}
