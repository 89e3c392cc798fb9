//go:build linux

package cli

import "testing"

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
