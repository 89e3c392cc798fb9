package place_test

import (
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/place"
)

// The condition ha_not_ready needs this after each change of the placement.
func BenchmarkFatesOf10000VMsOn100Nodes(b *testing.B) {
	in := input()
	in.Nodes = nil
	for i := range 100 {
		in.Nodes = append(in.Nodes, node(fmt.Sprint("n", i), func(n *api.Node) { n.Capacity = api.Capacity{CPUs: 256, MemoryBytes: api.TiB} }))
	}
	c := place.New(in)
	for i := range 10_000 {
		c.Place(vm(fmt.Sprint("vm", i)), fmt.Sprint("n", i%100))
	}
	for b.Loop() {
		for _, n := range in.Nodes {
			if fates := c.Fates([]string{n.Name}, true, place.Pace{}); !fates[99].Survives {
				b.Fatal(fates[99].Reason)
			}
		}
	}
}
