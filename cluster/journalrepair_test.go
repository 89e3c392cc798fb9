package cluster_test

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// restartWithAlteredRecord damages an audit record that the Raft log cannot write again.
func restartWithAlteredRecord(c *testCluster, n *node) {
	for i := range 30 {
		c.must(n, tenant(fmt.Sprint("t", i)))
	}
	c.converged(c.nodes...)
	if err := n.Snapshot(c.t.Context()); err != nil {
		c.t.Fatal(err)
	}
	n.kill()
	file := filepath.Join(n.cfg.DataDir, "journal.db")
	content, err := os.ReadFile(file)
	if err != nil {
		c.t.Fatal(err)
	}
	if err := os.WriteFile(file, bytes.ReplaceAll(content, []byte(`"t20"`), []byte(`"u20"`)), 0o600); err != nil {
		c.t.Fatal(err)
	}
	n.restart()
	c.ready(n)
	c.must(n, tenant("later"))
}

func awaitCompleteJournal(c *testCluster, n *node) {
	c.eventually("the audit log has no gap", func() bool {
		_, _, missing := n.Journal().Gap()
		return !missing
	})
}

func TestADamagedAuditLogIsRecoveredAndReportedUntilItsRepair(t *testing.T) {
	t.Parallel()
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes), func(t *testing.T) {
			t.Parallel()
			c := start(t, nodes, nil)
			n := c.nodes[nodes-1]
			restartWithAlteredRecord(c, n)
			var file bytes.Buffer
			if err := n.Backup(t.Context(), &file, passphrase); err != nil {
				t.Fatal(err)
			}
			restoreTenants(t, &file)
			awaitCompleteJournal(c, n)
			exports, _ := filepath.Glob(n.cfg.DataDir + "/audit-salvaged/*.jsonl")
			if lost := n.Journal().Incident().LostThrough; (lost > 0) != (nodes == 1) || (len(exports) > 0) != (nodes == 1) {
				t.Errorf("lost through %d; exported %v", lost, exports)
			}

			n.kill()
			n.restart()
			c.ready(n)
			awaitCompleteJournal(c, n)
			if _, err := n.VerifyJournal(t.Context(), nil); api.CodeOf(err) != api.CodeConflict {
				t.Errorf("before the repair: %v", err)
			}
			if damage, err := n.RepairJournal(false); err != nil || damage == "" {
				t.Fatalf("repaired %q: %v", damage, err)
			}
			if v, err := n.VerifyJournal(t.Context(), nil); err != nil || v.Records < 9 {
				t.Errorf("after the repair: %+v, %v", v, err)
			}
		})
	}
}

// repairOldDamage repairs a single node that runs with a damaged block.
func repairOldDamage(c *testCluster, n *node) {
	if _, err := n.RepairJournal(false); api.CodeOf(err) != api.CodeConflict || n.Journal().Incident().File != "" {
		c.t.Fatalf("a loss of records was not refused: %v", err)
	}
	if _, err := n.RepairJournal(true); err != nil {
		c.t.Fatal(err)
	}
	c.must(n, tenant("repaired"))
	awaitCompleteJournal(c, n)
	if v, err := n.VerifyJournal(c.t.Context(), nil); err != nil || v.Records < 10 {
		c.t.Errorf("after the repair: %+v, %v", v, err)
	}
}
