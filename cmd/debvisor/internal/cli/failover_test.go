//go:build linux

package cli

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

func TestAPlanFailsOverAndBack(t *testing.T) {
	t.Parallel()
	east, west := eastAndWest(t)
	east.must("vm create web --memory 128MiB --disk 16MiB")
	east.must("vm replicate web --to west")
	east.must("replication sync web") // the target learns of the plan with its first point
	west.must("replication sync web")
	east.says("failover execute web --to west --plan", "graceful failover", "node1", "no data is lost")
	east.says("failover execute web --force --plan", "two regions", "recovery point")
	east.refuses(map[string]string{"failover execute web": "--yes", "failover execute web --force": "--yes", "failover keep web": "--yes",
		"failover execute web --point 1 --yes": "only for forced", "failover history none": "does not exist"})
	east.refuses(map[string]string{"failover execute web --vms none --yes": "no vm none", "failover execute web --vms= --yes": "vms",
		"failover retry web": "no VMs that wait", "failover retry web --vms=": "vms", "failover end-test web --yes": "no running test"})
	east.says("failover test web --keep --yes", "step 1", "end-test web")
	east.says("failover end-test web --yes", "is done: RPO")

	var run api.Failover
	if decodeJSON(t, east.must("failover execute web --to west --yes -o json"), &run); run.State != api.TaskDone || run.Lost != 0 {
		t.Errorf("the failover ended as %+v", run)
	}
	west.says("vm show web", "running")
	west.must("replication sync web")
	east.says("failover back web --yes", "from region west to east is done")
	east.says("failover show web", "send the last changes")
	east.must("replication sync web")
	west.says("failover execute web --force --yes", "two regions", "forced failover")
	east.eventually("the former owner keeps its disks", func() bool { return strings.Contains(east.must("backup list").out, "diverged") })
	west.says("failover history web", "test", "graceful", "forced")
}
