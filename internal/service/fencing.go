package service

import (
	"time"

	"github.com/debvisor/debvisor/fsm"
)

// FencingReport is what a node knows about its watchdog, and about the setup of HA on its host.
type FencingReport struct {
	Watchdog      string        `json:"watchdog,omitzero"`       // the device that is in use, for people; empty: none is configured
	UnknownDriver bool          `json:"unknown_driver,omitzero"` // only a test can show when it resets the host
	Problem       string        `json:"problem,omitzero"`        // why the device does not count
	Reset         time.Duration `json:"reset_ns,omitzero"`       // after the last pet, as the device is set now
	ResetAllowed  time.Duration `json:"reset_allowed_ns,omitzero"`
	Pretimeout    time.Duration `json:"pretimeout_ns,omitzero"` // the host may panic this long before the reset

	Pending  string `json:"pending,omitzero"`   // what the setup would do, as a verb phrase; empty: nothing is left
	Warning  string `json:"warning,omitzero"`   // about a watchdog that is missing, or whose driver is unknown
	NoDevice bool   `json:"no_device,omitzero"` // the setup cannot give the host a watchdog
	Unused   bool   `json:"unused,omitzero"`    // the host has a watchdog that is not configured
	Obstacle string `json:"obstacle,omitzero"`  // why only root on the host can run the setup
	Command  string `json:"command,omitzero"`   // that root runs there
}

// SetUpObstacle says why the cluster leaves the setup of a node to root on its host; empty: it does not.
func (f *FencingReport) SetUpObstacle(view *fsm.View, node string) string {
	switch {
	case f.Obstacle != "":
		return f.Obstacle
	case fsm.UpdateStopped(view, node):
		return "its last update has stopped, and is not resolved"
	case !fsm.NodeReachable(fsm.Nodes.Get(view, node), nil):
		return "it holds no lease"
	}
	return ""
}
