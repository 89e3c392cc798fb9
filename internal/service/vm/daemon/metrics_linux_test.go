package daemon

import (
	"fmt"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/debvisor/debvisor/plugins"
)

// tells is a collector that needs no node.
type tells func(chan<- prometheus.Metric)

func (tells) Describe(chan<- *prometheus.Desc) {}

func (t tells) Collect(out chan<- prometheus.Metric) { t(out) }

// TestMetricsTellOfAThousandVMs and of how many there are besides.
func TestMetricsTellOfAThousandVMs(t *testing.T) {
	t.Parallel()
	guests := map[string]plugins.DomainCounters{}
	for n := range 1007 {
		guests[fmt.Sprintf("default/vm%04d", n)] = plugins.DomainCounters{CPUTime: time.Second}
	}
	all := prometheus.NewRegistry()
	all.MustRegister(tells(func(out chan<- prometheus.Metric) { newVMMetrics(nil).tell(out, guests, time.Second) }))
	families, err := all.Gather()
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, f := range families {
		switch f.GetName() {
		case "debvisor_vm_cpu_seconds_total":
			seen++
			if got := len(f.GetMetric()); got != 1000 {
				t.Errorf("the metrics tell of %d VMs, want 1000", got)
			}
		case "debvisor_vm_metrics_left_out":
			seen++
			if got := f.GetMetric()[0].GetGauge().GetValue(); got != 7 {
				t.Errorf("%v VMs are said to be left out, want 7", got)
			}
		}
	}
	if seen != 2 {
		t.Errorf("%d of the two figures are there", seen)
	}
}
