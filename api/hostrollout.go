package api

import (
	"fmt"
	"strconv"
	"strings"
)

// ConfigVersion is an immutable version of the content of a host configuration.
type ConfigVersion struct {
	Meta                // Name is CONFIG.NUMBER
	Config  string      `json:"config"`      // name of the host configuration
	Number  uint64      `json:"number"`      // the first is 1
	SHA256  string      `json:"sha256"`      // of the content as JSON
	By      string      `json:"by,omitzero"` // who created it
	Content HostContent `json:"content"`
}

// ConfigVersionName is the name of a version of a host configuration.
func ConfigVersionName(config string, number uint64) string {
	return config + "." + strconv.FormatUint(number, 10)
}

// Validate implements Object.
func (v *ConfigVersion) Validate() error { return nil }

// The states of a rollout.
const (
	RolloutRunning     = "running"
	RolloutComplete    = "complete" // every reachable node has had its turn
	RolloutRollingBack = "rolling_back"
	RolloutRolledBack  = "rolled_back"
)

// HostRollout is the progress of the host configuration of the same name.
type HostRollout struct {
	Meta
	State     string   `json:"state"`                         // running, complete, rolling_back or rolled_back
	Paused    bool     `json:"paused,omitzero"`               // no further node changes, except to roll back
	Latest    uint64   `json:"latest"`                        // the newest version
	Target    uint64   `json:"target"`                        // the version that the nodes should have; 0: none
	Completed []uint64 `json:"completed,omitzero"`            // versions whose rollout completed, the most recent last
	Reason    string   `json:"reason,omitzero" hide:"output"` // why it was rolled back
	Scan      uint64   `json:"scan,omitzero"`                 // log index of the last request to check for drift
}

// Validate implements Object.
func (r *HostRollout) Validate() error { return nil }

// Stable is the version whose rollout completed last; 0: none did.
func (r *HostRollout) Stable() uint64 {
	if len(r.Completed) == 0 {
		return 0
	}
	return r.Completed[len(r.Completed)-1]
}

// Summary describes the rollout in one sentence, given the states of its nodes.
func (r *HostRollout) Summary(nodes []HostState) string {
	have, names := 0, map[string][]string{}
	for i := range nodes {
		s := &nodes[i]
		names[s.State] = append(names[s.State], s.Node)
		if len(s.Drift) > 0 {
			names["drifted"] = append(names["drifted"], s.Node)
		}
		if s.Version == r.Target {
			have++
		}
	}
	text := strings.ReplaceAll(r.State, "_", " ")
	if r.Paused {
		text += " (paused)"
	}
	if text += ": "; r.Target == 0 {
		text += "no version is active"
	} else {
		text += fmt.Sprintf("%d of %d nodes have version %d", have, len(nodes), r.Target)
	}
	for _, state := range []string{HostAssigned, HostApplying, HostWatching, HostPending, HostFailed, HostSkipped, "drifted"} {
		const shown = 5
		if all := names[state]; len(all) > shown {
			text += fmt.Sprintf("; %s: %s and %d more", state, strings.Join(all[:shown], ", "), len(all)-shown)
		} else if len(all) > 0 {
			text += "; " + state + ": " + strings.Join(all, ", ")
		}
	}
	if r.Reason != "" {
		text += "; " + r.Reason
	}
	return text
}

// The states of a host configuration on a node.
const (
	HostPending    = "pending"  // waits for its batch, or is unreachable
	HostAssigned   = "assigned" // its batch has begun, and the node has changed nothing yet
	HostApplying   = "applying"
	HostWatching   = "watching"
	HostApplied    = "applied"
	HostFailed     = "failed" // the node has undone the change
	HostRolledBack = "rolled_back"
	HostSkipped    = "skipped" // the node does not allow host commands
)

// HostDriftMax is how many differences a node reports for one configuration.
const HostDriftMax = 32

// HostState is the state of one host configuration on one node.
type HostState struct {
	Meta              // Name is CONFIG.NODE
	Config   string   `json:"config"`
	Node     string   `json:"node"`
	State    string   `json:"state"`                         // pending, assigned, applying, watching, applied, failed, rolled_back or skipped
	Version  uint64   `json:"version"`                       // that the node has; 0: none
	Wanted   uint64   `json:"wanted,omitzero"`               // version of the last assignment
	Previous uint64   `json:"previous,omitzero"`             // version before the rollout
	Attempt  uint64   `json:"attempt,omitzero"`              // log index of the last assignment; reports about another one are refused
	Rollback bool     `json:"rollback,omitzero"`             // the node must return to its previous version
	Reason   string   `json:"reason,omitzero" hide:"output"` // what went wrong, or why the node waits
	Drift    []string `json:"drift,omitzero"`                // how the host differs from its version
	Scan     uint64   `json:"scan,omitzero"`                 // the last request to check for drift that the node has answered
}

// Validate implements Object.
func (s *HostState) Validate() error { return nil }

// Begun reports whether the node is changing its host.
func (s *HostState) Begun() bool { return s.State == HostApplying || s.State == HostWatching }

// NeedsConfirmation reports whether a network change reverts unless a user confirms it.
func (s *HostState) NeedsConfirmation() bool { return s.State == HostWatching && s.Reason != "" }

// Busy reports whether the node is in the current batch.
func (s *HostState) Busy() bool { return s.State == HostAssigned || s.Begun() }

// HostRollbackArgs is the body of a rollback.
type HostRollbackArgs struct {
	To uint64 `json:"to,omitzero"` // version; 0: the one before the current or last rollout
}

// HostDiff is the difference between two versions of a host configuration.
type HostDiff struct {
	From  uint64         `json:"from"` // 0: an empty configuration
	To    uint64         `json:"to"`
	Parts []HostDiffPart `json:"parts"`
}

// HostDiffPart is the difference in one file, or in the packages, the sysctls or the check.
type HostDiffPart struct {
	Name  string   `json:"name"`
	Lines []string `json:"lines"` // each begins with "+", "-" or " "; "@@" stands for unchanged lines
}

// NoticeRolloutFailed is the notice of a host configuration that failed on a node.
const NoticeRolloutFailed = "host_config.failed"
