package planner

import (
	"cmp"
	"time"

	"github.com/debvisor/debvisor/api"
)

// resource is an index into a load.
type resource int

const (
	cpu resource = iota
	memory
)

func (r resource) String() string { return [...]string{"CPU", "memory"}[r] }

// load is a number of busy CPUs and of used bytes, or both as percentages of a node.
type load [2]float64

func (l load) plus(other load, factor float64) load {
	return load{l[cpu] + factor*other[cpu], l[memory] + factor*other[memory]}
}

func (l load) percentOf(capacity load) load {
	return load{100 * l[cpu] / capacity[cpu], 100 * l[memory] / capacity[memory]}
}

func (l load) peak() float64 { return max(l[cpu], l[memory]) }

// Reading is the current metrics of a node and of its VMs.
type Reading struct {
	Node *api.NodeStats
	VMs  []api.VMStats
}

// sample keeps hosts and VMs apart, so that it also tells the load under any later placement.
type sample struct {
	at    time.Time
	hosts map[string]load // without their VMs, by name
	vms   map[string]load // by ID
}

func newSample(at time.Time) sample {
	return sample{at: at, hosts: map[string]load{}, vms: map[string]load{}}
}

func sampleOf(at time.Time, readings map[string]Reading) sample {
	s := newSample(at)
	for name, r := range readings {
		rest := load{r.Node.Now.CPUPercent / 100 * float64(r.Node.CPUs), float64(r.Node.Now.MemoryUsedBytes)}
		for _, vm := range r.VMs {
			used := cmp.Or(vm.Now.MemoryRSSBytes, vm.Now.MemoryBytes) // Xen reports no resident size
			s.vms[vm.ID] = load{vm.Now.CPUPercent / 100, float64(used)}
			rest = rest.plus(s.vms[vm.ID], -1)
		}
		s.hosts[name] = rest
	}
	return s
}

// meanOf has the time of the last sample.
func meanOf(samples []sample) sample {
	mean := newSample(samples[len(samples)-1].at)
	weight := 1 / float64(len(samples))
	for _, s := range samples {
		for name, l := range s.hosts {
			mean.hosts[name] = mean.hosts[name].plus(l, weight)
		}
		for id, l := range s.vms {
			mean.vms[id] = mean.vms[id].plus(l, weight)
		}
	}
	return mean
}

// node is a node with the VMs that run on it now.
type node struct {
	name     string
	capacity load
	vms      []string // IDs
	usage    load     // in percent, over the current window
	past     []load   // in percent, for each sample of the last day
}

// usageIn returns the percentages that the node would have had in a sample with its current VMs.
func (n *node) usageIn(s sample) load {
	total := s.hosts[n.name]
	for _, id := range n.vms {
		total = total.plus(s.vms[id], 1)
	}
	return total.percentOf(n.capacity)
}
