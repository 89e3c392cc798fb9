package service

import (
	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// Socket is a request that has become a WebSocket. It learns from its messages what it creates, so it takes the steps of
// Request.Change one by one. Its context ends when the caller loses the route's permission, or the node shuts down.
type Socket interface {
	Caller
	Conn() *websocket.Conn
	// Read returns a state that has every acknowledged write.
	Read() (*fsm.View, error)
	// AdmitNew normalizes a new object of the route's kind, and checks it as its POST would.
	AdmitNew(o api.Object) error
	// NewSecret checks the permission to create a secret, and returns the entry that does.
	NewSecret(name, description string, value []byte) (fsm.Entry, error)
	// Plan returns the notes of the services on the entries and the state after them, or their refusal.
	Plan(entries ...fsm.Entry) (notes []api.Note, after *fsm.View, err error)
	// Place returns where a VM of that state would start.
	Place(view *fsm.View, vm *api.VM) api.Decision
	// Commit proposes an entry in the caller's name. It checks no permission.
	Commit(entry fsm.Entry) (fsm.Outcome, error)
}
