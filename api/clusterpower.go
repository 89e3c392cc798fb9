package api

import (
	"slices"
	"time"
)

// The phases of a cluster shutdown.
const (
	ShutdownGuests  = "guests"  // the guests are being stopped
	ShutdownHosts   = "hosts"   // the hosts may power off
	ShutdownResumed = "resumed" // the shutdown is over, and VMs may run
)

// ReasonClusterShutdown ends the reason of a VM that a cluster shutdown keeps from running.
const ReasonClusterShutdown = "the cluster is shut down until its hosts boot, or an administrator runs: debvisor cluster resume"

// Limits of the time that a cluster shutdown takes.
const (
	ClusterShutdownDefault = 5 * time.Minute
	ClusterShutdownMin     = 10 * time.Second
	ClusterShutdownMax     = 12 * time.Hour
)

// ClusterShutdownArgs ask for a shutdown of the cluster.
type ClusterShutdownArgs struct {
	Within    time.Duration `json:"within_ns,omitzero"`  // time until the hosts must be off; 0 means 5 minutes
	KeepHosts bool          `json:"keep_hosts,omitzero"` // stop the guests, and power off no host
}

// Validate reports arguments that are out of bounds.
func (a ClusterShutdownArgs) Validate() error {
	var p problems
	checkSpan(&p, "within_ns", a.Within, ClusterShutdownMin, ClusterShutdownMax)
	return p.err()
}

// ClusterShutdown is the current or last shutdown of the cluster. It does not change the desired power of any VM.
type ClusterShutdown struct {
	Meta
	Phase      string    `json:"phase"` // guests, hosts or resumed
	Index      uint64    `json:"index"` // of the entry that began it
	KeepHosts  bool      `json:"keep_hosts,omitzero"`
	Priorities []int     `json:"priorities,omitzero"` // of the VMs that were running, lowest first
	BeganAt    time.Time `json:"began_at"`
	ForceAt    time.Time `json:"force_at"` // when the remaining guests are force stopped
	Deadline   time.Time `json:"deadline"` // by which the hosts should be off
	HostsAt    time.Time `json:"hosts_at,omitzero"`
	ResumedAt  time.Time `json:"resumed_at,omitzero"`
}

// Validate implements Object.
func (*ClusterShutdown) Validate() error { return nil }

// LatestStop is when the guests of a priority stop waiting for lower ones. These times are spread over the first half of the
// guests' time, so that an unimportant guest that hangs cannot use up the time of an important one.
func (s *ClusterShutdown) LatestStop(priority int) time.Time {
	lower, _ := slices.BinarySearch(s.Priorities, priority)
	step := s.ForceAt.Sub(s.BeganAt) / 2 / time.Duration(max(1, lower, len(s.Priorities)-1))
	return s.BeganAt.Add(step * time.Duration(lower))
}

// NodeBoot is the last boot of a host. Its name is the node's.
type NodeBoot struct {
	Meta
	BootID    string    `json:"boot_id"`
	At        time.Time `json:"at,omitzero"`         // of the first registration after it; zero: the node joined during this boot
	DownSince time.Time `json:"down_since,omitzero"` // last lease renewal before it
}

// Validate implements Object.
func (*NodeBoot) Validate() error { return nil }

// ShutdownStatus is the progress of a cluster shutdown.
type ShutdownStatus struct {
	Shutdown *ClusterShutdown `json:"shutdown,omitzero"` // nil: the cluster is not shutting down
	Steps    []ShutdownStep   `json:"steps"`             // the guests that still run, in the order in which they stop
	Hosts    []ShutdownHost   `json:"hosts"`             // empty until the guests have stopped
	Warnings []string         `json:"warnings,omitzero"`
}

// ShutdownStep is the guests of one priority.
type ShutdownStep struct {
	Priority int           `json:"priority"`
	VMs      []string      `json:"vms"`       // keys
	Latest   time.Duration `json:"latest_ns"` // time into the shutdown at which they stop waiting for lower priorities
}

// ShutdownHost says what a cluster shutdown does with a host.
type ShutdownHost struct {
	Node      string   `json:"node"`
	PowersOff bool     `json:"powers_off"`
	Reason    string   `json:"reason,omitzero"`    // why it does not
	Unmanaged []string `json:"unmanaged,omitzero"` // running VMs that the cluster does not stop
}

// TaskFenceTest stalls the supervisor of an empty node, and times the reset by its watchdog. Its result is a FenceTestResult.
const TaskFenceTest = "node.fence_test"

var fenceTestVerb = TaskVerb{Name: TaskFenceTest, Text: "the watchdog test", Kind: KindNode, At: TaskAtOther, Since: 4,
	Deadline: 20 * time.Minute, Attempts: 1}

// FenceTestResult is what another node has measured, from the stall of the supervisor.
type FenceTestResult struct {
	Reset  time.Duration `json:"reset_ns"`           // until the host's last answer
	Limit  time.Duration `json:"limit_ns"`           // that failover relies on
	Return time.Duration `json:"return_ns,omitzero"` // until the node was back
}
