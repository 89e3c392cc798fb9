package api

import "time"

// Limits of statistics.
const (
	StatsWindow      = time.Hour        // that a node remembers
	StatsResolution  = 10 * time.Second // of what it remembers
	StatsInterval    = 5 * time.Second  // between two readings; the last one is as old as this at most
	StatsNodeTimeout = 2 * time.Second  // for one node's part of an answer
	StatsPoolStep    = 20 * time.Second // that a point of a pool covers at least: its space is measured every 15 s
)

// StatsLate is what whoever asks for the figures of a node is told that has not sent them in
// time.
func StatsLate(node string) *Error {
	return Errorf(CodeUnavailable, "did not answer within %v", StatsNodeTimeout).On(KindNode, node).
		Do("check that the node is running: debvisor cluster status")
}

// NodeUsage is what a machine did over one stretch of time, which ends at At.
type NodeUsage struct {
	At               time.Time `json:"at"`
	CPUPercent       float64   `json:"cpu_percent"` // of all its processors: 100 is all of them
	Load             float64   `json:"load"`        // processes that want to run, over a minute
	MemoryUsedBytes  int64     `json:"memory_used_bytes"`
	DiskReadRate     float64   `json:"disk_read_bytes_per_second"`
	DiskWriteRate    float64   `json:"disk_write_bytes_per_second"`
	DiskReadsRate    float64   `json:"disk_reads_per_second"`
	DiskWritesRate   float64   `json:"disk_writes_per_second"`
	NetReceiveRate   float64   `json:"network_receive_bytes_per_second"`
	NetSendRate      float64   `json:"network_send_bytes_per_second"`
	NetDropsRate     float64   `json:"network_drops_per_second"`
	DiskReadLatency  float64   `json:"disk_read_latency_ms"`
	DiskWriteLatency float64   `json:"disk_write_latency_ms"`
}

// NodeStats is what a node says of its machine.
type NodeStats struct {
	Node        string      `json:"node"`
	CPUs        int         `json:"cpus"`
	MemoryBytes int64       `json:"memory_bytes"`
	VMs         int         `json:"vms"` // that execute here
	Now         NodeUsage   `json:"now"`
	StepSeconds int         `json:"step_seconds,omitzero"`
	Points      []NodeUsage `json:"points,omitzero"` // of the window that was asked for, oldest first
}

// VMUsage is what a guest did over one stretch of time, which ends at At.
type VMUsage struct {
	At               time.Time `json:"at"`
	CPUPercent       float64   `json:"cpu_percent"`      // of one processor: 200 is two of them
	MemoryBytes      int64     `json:"memory_bytes"`     // that the guest has been given
	MemoryRSSBytes   int64     `json:"memory_rss_bytes"` // that it takes of its machine's
	DiskReadRate     float64   `json:"disk_read_bytes_per_second"`
	DiskWriteRate    float64   `json:"disk_write_bytes_per_second"`
	DiskReadsRate    float64   `json:"disk_reads_per_second"`
	DiskWritesRate   float64   `json:"disk_writes_per_second"`
	DiskReadLatency  float64   `json:"disk_read_latency_ms"`
	DiskWriteLatency float64   `json:"disk_write_latency_ms"`
	NetReceiveRate   float64   `json:"network_receive_bytes_per_second"`
	NetSendRate      float64   `json:"network_send_bytes_per_second"`
	NetDropsRate     float64   `json:"network_drops_per_second"`
}

// DiskUsage is what one disk of a guest did.
type DiskUsage struct {
	Name         string  `json:"name"` // as the guest's definition calls it
	ReadRate     float64 `json:"read_bytes_per_second"`
	WriteRate    float64 `json:"write_bytes_per_second"`
	ReadsRate    float64 `json:"reads_per_second"`
	WritesRate   float64 `json:"writes_per_second"`
	ReadLatency  float64 `json:"read_latency_ms"`
	WriteLatency float64 `json:"write_latency_ms"`
}

// NICUsage is what one interface of a guest did, as the guest sees it.
type NICUsage struct {
	Name               string  `json:"name"` // on the machine
	ReceiveRate        float64 `json:"receive_bytes_per_second"`
	SendRate           float64 `json:"send_bytes_per_second"`
	ReceivePacketsRate float64 `json:"receive_packets_per_second"`
	SendPacketsRate    float64 `json:"send_packets_per_second"`
	DropsRate          float64 `json:"drops_per_second"`
	SentPackets        int64   `json:"sent_packets,omitzero"` // since the guest started on this node
}

// VMStats is what the node of a VM says of its guest.
type VMStats struct {
	ID          string      `json:"id"`
	Tenant      string      `json:"tenant"`
	Name        string      `json:"name"`
	Node        string      `json:"node"`
	CPUs        int         `json:"cpus"`
	Now         VMUsage     `json:"now"`
	Disks       []DiskUsage `json:"disks,omitzero"`
	NICs        []NICUsage  `json:"nics,omitzero"`
	StepSeconds int         `json:"step_seconds,omitzero"`
	Points      []VMUsage   `json:"points,omitzero"` // of the window that was asked for, oldest first
}

// PoolSpace is the space of a pool at one time.
type PoolSpace struct {
	At         time.Time `json:"at"`
	TotalBytes int64     `json:"total_bytes"`
	UsedBytes  int64     `json:"used_bytes"`
	FreeBytes  int64     `json:"free_bytes"`
}

// PoolUsage is the space of a pool on one node.
type PoolUsage struct {
	Node       string      `json:"node"`
	At         time.Time   `json:"at,omitzero"` // when it was measured; absent: the node gave no answer, and this is what it reported last
	TotalBytes int64       `json:"total_bytes"`
	UsedBytes  int64       `json:"used_bytes"`
	FreeBytes  int64       `json:"free_bytes"`
	Reason     string      `json:"reason,omitzero"` // why it cannot be used there
	Points     []PoolSpace `json:"points,omitzero"` // of the window that was asked for, oldest first; those of a shared pool are with the pool

	TrashBytes int64 `json:"trash_bytes,omitzero"` // part of used_bytes that deleted volumes take
}

// PoolStats is the space of a pool. That of a shared one counts once, as it was
// measured last.
type PoolStats struct {
	Pool        string        `json:"pool"`
	Shared      bool          `json:"shared,omitzero"` // all nodes see the same space
	TotalBytes  int64         `json:"total_bytes"`
	UsedBytes   int64         `json:"used_bytes"`
	FreeBytes   int64         `json:"free_bytes"`
	Nodes       []PoolUsage   `json:"nodes"`
	StepSeconds int           `json:"step_seconds,omitzero"`
	Points      []PoolSpace   `json:"points,omitzero"`  // of a shared pool, of the window that was asked for, oldest first
	Missing     []MissingNode `json:"missing,omitzero"` // nodes of the pool that gave no answer in time; of one pool only

	TrashBytes int64 `json:"trash_bytes,omitzero"` // part of used_bytes that deleted volumes take
}

// ClusterStats is what nodes, VMs and pools do now. What the caller may not list is
// left out.
type ClusterStats struct {
	Nodes   []NodeStats   `json:"nodes,omitzero"`
	VMs     []VMStats     `json:"vms"`
	Pools   []PoolStats   `json:"pools,omitzero"`
	Missing []MissingNode `json:"missing"` // nodes that gave no answer in time
}

// MissingNode is a node that an answer lacks.
type MissingNode struct {
	Node   string `json:"node"`
	Reason string `json:"reason"`
}

// StatsQuery selects the points of an answer.
type StatsQuery struct {
	Window time.Duration `json:"window,omitzero"` // before now; 0: no points
	Step   time.Duration `json:"step,omitzero"`   // that a point covers; 0: what gives 60 points
}

// Settle checks the query and fills it in. window and step are durations as
// people write them, or empty.
func (q *StatsQuery) Settle(window, step string) error {
	for _, f := range []struct {
		name, text string
		min, max   time.Duration
		into       *time.Duration
	}{{"window", window, StatsResolution, StatsWindow, &q.Window}, {"step", step, StatsResolution, StatsWindow, &q.Step}} {
		if f.text == "" {
			continue
		}
		d, err := time.ParseDuration(f.text)
		if err != nil || d < f.min || d > f.max {
			return Invalid(f.name, "is %.32q", f.text).Allow("a duration of %v to %v", f.min, f.max)
		}
		*f.into = d
	}
	if q.Step == 0 {
		q.Step = q.Window / 60
	}
	q.Step = max(StatsResolution, q.Step.Truncate(StatsResolution))
	return nil
}
