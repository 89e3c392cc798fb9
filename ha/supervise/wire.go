package supervise

import (
	"encoding/json"
	"fmt"
	"time"

	"github.com/debvisor/debvisor/ha/supervisor"
)

const lineMax = 1 << 20 // bytes of a line: a status names all guests

// message is a line of the agent.
type message struct {
	N       uint64            `json:"n"` // counts the messages of a connection
	Kind    string            `json:"kind"`
	Guest   *supervisor.Guest `json:"guest,omitzero"`
	Epoch   uint64            `json:"epoch,omitzero"`
	End     time.Duration     `json:"end,omitzero"`
	Length  time.Duration     `json:"length,omitzero"`
	Running bool              `json:"running,omitzero"`
	Monitor string            `json:"monitor,omitzero"`
	Cell    string            `json:"cell,omitzero"`

	Watchdog time.Duration `json:"watchdog,omitzero"`
}

// reply is a line of the supervisor.
type reply struct {
	Seen    uint64             `json:"seen"` // number of the last message that was taken in
	Status  *supervisor.Status `json:"status,omitzero"`
	Answers []answer           `json:"answers,omitzero"`
}

// answer is the answer to a guard.
type answer struct {
	VM       string `json:"vm"`
	Gen      uint64 `json:"gen"`
	Accepted bool   `json:"accepted,omitzero"`
	Reason   string `json:"reason,omitzero"`
}

const (
	kindLease   = "lease"
	kindFenced  = "fenced"
	kindGuard   = "guard"
	kindStarted = "started"
	kindUnpause = "unpause"
	kindLocks   = "locks"
	kindRelease = "release"
	kindLeave   = "leave"
	kindStay    = "stay"
	kindJob     = "job"
	kindLimit   = "limit"
	kindUnlimit = "unlimit"
	kindPause   = "pause"
)

// encode is the message of an event; false: an agent has nothing to do with it.
func encode(e supervisor.Event) (message, bool) {
	run := func(vm string, gen uint64) *supervisor.Guest { return &supervisor.Guest{VM: vm, Gen: gen} }
	switch e := e.(type) {
	case supervisor.Lease:
		return message{Kind: kindLease, Epoch: e.Epoch, End: e.End, Length: e.Length}, true
	case supervisor.Fenced:
		return message{Kind: kindFenced, Epoch: e.Epoch}, true
	case supervisor.Guard:
		return message{Kind: kindGuard, Guest: &e.Guest, Epoch: e.Epoch, Watchdog: e.Watchdog}, true
	case supervisor.Started:
		return message{Kind: kindStarted, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Limit:
		return message{Kind: kindLimit, Guest: run(e.VM, e.Gen), End: e.End}, true
	case supervisor.Unlimit:
		return message{Kind: kindUnlimit, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Unpause:
		return message{Kind: kindUnpause, Guest: run(e.VM, e.Gen)}, true
	case supervisor.UserPause:
		return message{Kind: kindPause, Guest: run(e.VM, e.Gen), Running: !e.Paused}, true
	case supervisor.Locks:
		return message{Kind: kindLocks, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Release:
		return message{Kind: kindRelease, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Leave:
		return message{Kind: kindLeave, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Stay:
		return message{Kind: kindStay, Guest: run(e.VM, e.Gen)}, true
	case supervisor.Job:
		return message{Kind: kindJob, Guest: run(e.VM, e.Gen), Running: e.Running}, true
	}
	return message{}, false
}

// decode reads a message. What it does not understand ends the connection.
func decode(line []byte) (in input, err error) {
	var m message
	if err := json.Unmarshal(line, &m); err != nil {
		return in, fmt.Errorf("invalid message: %w", err)
	}
	in.n = m.N
	if m.Guest == nil {
		switch m.Kind {
		case kindLease:
			in.event = supervisor.Lease{Epoch: m.Epoch, End: m.End, Length: m.Length}
		case kindFenced:
			in.event = supervisor.Fenced{Epoch: m.Epoch}
		}
	} else {
		g := *m.Guest
		switch m.Kind {
		case kindGuard:
			if m.Monitor == "" || m.Cell == "" || g.VM == "" {
				return in, fmt.Errorf("the request to supervise %q has no monitor or cgroup", g.VM)
			}
			in.event = supervisor.Guard{Guest: g, Epoch: m.Epoch, Watchdog: m.Watchdog}
			in.reach = &kept{Monitor: m.Monitor, Cell: m.Cell}
		case kindStarted:
			in.event = supervisor.Started{VM: g.VM, Gen: g.Gen}
		case kindLimit:
			in.event = supervisor.Limit{VM: g.VM, Gen: g.Gen, End: m.End}
		case kindUnlimit:
			in.event = supervisor.Unlimit{VM: g.VM, Gen: g.Gen}
		case kindUnpause:
			in.event = supervisor.Unpause{VM: g.VM, Gen: g.Gen}
		case kindPause:
			in.event = supervisor.UserPause{VM: g.VM, Gen: g.Gen, Paused: !m.Running}
		case kindLocks:
			in.event = supervisor.Locks{VM: g.VM, Gen: g.Gen}
		case kindRelease:
			in.event = supervisor.Release{VM: g.VM, Gen: g.Gen}
		case kindLeave:
			in.event = supervisor.Leave{VM: g.VM, Gen: g.Gen}
		case kindStay:
			in.event = supervisor.Stay{VM: g.VM, Gen: g.Gen}
		case kindJob:
			in.event = supervisor.Job{VM: g.VM, Gen: g.Gen, Running: m.Running}
		}
	}
	if in.event == nil {
		return in, fmt.Errorf("unknown message kind %q", m.Kind)
	}
	return in, nil
}
