package series

import "github.com/debvisor/debvisor/api"

// Alerting is the state of alerting, as far as the caller may read it.
type Alerting struct {
	Index    uint64                 `json:"index"`          // of the state that was read
	Firing   []api.AlertStatus      `json:"firing"`         // most severe first
	Rules    []*api.AlertRule       `json:"rules"`          // built-in ones have no ID
	OnCall   []api.OnCall           `json:"on_call"`        // of each rotation
	Failures []*api.ReceiverFailure `json:"failures"`       // of receivers
	Stale    bool                   `json:"stale,omitzero"` // the cluster has no leader, so rules are not being evaluated

	RenamedVMs map[string][]string `json:"renamed_vms,omitzero"` // by silence: current keys of the VMs that it matches by a former name
}
