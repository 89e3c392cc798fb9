package service

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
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

	OldSupervisor bool `json:"old_supervisor,omitzero"` // it is of release 1.3.0 or earlier, and cannot hand its VMs over
	// KeepsVMs says that no VM is harmed if the supervisor is reloaded and the agent restarts. Otherwise Exposure may say why.
	KeepsVMs bool   `json:"keeps_vms,omitzero"`
	Exposure string `json:"exposure,omitzero"`
}

// DrainReason says why a node is drained before the work of an update with the scope ha or debvisor; empty: it is not. report is
// called only if the node has VMs at risk, and may return nil.
func DrainReason(view *fsm.View, scope, node string, report func() *FencingReport) string {
	if scope == api.UpdateScopeHA && !fsm.RunsLeasedVMs(view, node) || !fsm.GuestsMayFailOver(view, node) && scope != api.UpdateScopeHA {
		return ""
	}
	switch host := report(); {
	case host == nil:
		return "it does not answer"
	case host.KeepsVMs:
		return ""
	default:
		return cmp.Or(host.Exposure, "it runs release 1.3.0 or earlier")
	}
}

// SetUpDrainReason is DrainReason for the setup of HA on the node of this report, which may be nil.
func (f *FencingReport) SetUpDrainReason(view *fsm.View, node string) string {
	return DrainReason(view, api.UpdateScopeHA, node, func() *FencingReport { return f })
}

// UnfinishedSetUp returns an error unless HA is set up on every host, and at least one has a watchdog.
func UnfinishedSetUp(view *fsm.View, hosts map[string]HostReport) *api.Error {
	var skipped []string
	fenced := false
	for node := range fsm.Nodes.All(view) {
		host := hosts[node.Name].Fencing
		if host == nil || host.Pending != "" {
			skipped = append(skipped, node.Name)
		}
		fenced = fenced || host != nil && !host.NoDevice
	}
	if len(skipped) > 0 {
		return api.Errorf(api.CodeConflict, "HA is not set up on these nodes, which were skipped: %s", FirstOf(skipped)).
			Do("[[run: %s, which shows|the plan of the setup shows]] the reason and the command for each", cmdline.New("cluster setup-ha --plan"))
	}
	if !fenced {
		return api.Errorf(api.CodeConflict, "no host has a watchdog, so VMs with watchdog HA cannot fail over").
			Do("enable a hardware watchdog in each host's firmware and repeat the setup, or add a BMC")
	}
	return nil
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
