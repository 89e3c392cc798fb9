//go:build linux

package cli

import (
	"strings"
	"testing"
	"time"
)

func TestABaselineIsLearnedAndChanged(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.refuses(map[string]string{"baseline get node/node1": "baseline create node/node1", "baseline create vm/none": "does not exist",
		"baseline create job/x": "is not vm/NAME", "baseline create node/node1 --detector magic": "envelope"})
	u.says("baseline create node/node1", "learning")
	u.must("baseline update node/node1 --detector iqr --pin")
	u.says("baseline list", "node.node1", "pinned", "iqr")
	file := t.TempDir() + "/monitoring.jsonl"
	u.must("system export " + file)
	u.must("baseline update node/node1 --detector ewma")
	u.must("system import " + file)
	u.says("baseline list", "iqr")
	u.says("baseline auto off", "are off")
	u.says("baseline auto", "are off")
}

func TestACustomMetricHasABaselineUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	u := userOfDev(t, t.TempDir())
	u.must("tenant create shop")
	shop := u.withNewKey("shop --role operator --tenant-only shop")
	long := strings.Repeat("Q", 128)
	for _, name := range []string{"Queue_depth", "inf", long} {
		u.must("metric add " + name + " 7 --label q=mail --at " + time.Now().Add(-20*time.Minute).Format(time.RFC3339))
		u.must("baseline create metric/" + name + " --detector iqr")
		u.says("baseline get metric/"+name+" -o json", "q=mail", "iqr")
	}
	u.refuses(map[string]string{"baseline create metric/none": "does not exist", "trend analyze metric/none": "does not exist",
		"anomaly list metric/a-b": "not a metric name", "baseline create metric/vm_cpu_percent": "is built in"})
	shop.must("metric add wait 1 --type histogram --tenant shop")
	for _, command := range []string{"trend analyze", "anomaly list"} {
		u.must(command + " metric/Queue_depth")
		shop.must(command + " metric/shop/wait_count")
		shop.exits(statusForbidden, command+" metric/default/Queue_depth", "may not")
		shop.exits(statusForbidden, command+" metric/default/none", "may not")
	}
	shop.refuses(map[string]string{"baseline list": "", "baseline get metric/default/inf": "", "baseline create metric/default/inf": "",
		"baseline delete metric/default/inf": ""})

	file := t.TempDir() + "/monitoring.jsonl"
	u.must("system export " + file)
	u.must("baseline create metric/shop/wait_count")
	u.must("baseline create metric/shop/wait_sum")
	shop.must("metric delete wait --tenant shop --yes")
	u.must("metric delete Queue_depth --yes")
	u.must("baseline delete metric/inf --plan")
	u.must("baseline delete metric/inf")
	u.must("baseline delete metric/" + long)
	u.says("baseline list", "no baselines")
	u.must("system import " + file)
	u.says("baseline get metric/Queue_depth", "Queue_depth{q=mail}")
}
