package cluster_test

import (
	"bytes"
	"context"
	"testing"

	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
)

// Until its first entry, a restored state does not say that it is old. An agent would take it for current, and drop the records of
// its newer disks and snapshots.
func TestARestoredStateIsNotCurrentBeforeItsFirstEntry(t *testing.T) {
	t.Parallel()
	former := start(t, 1, nil).nodes[0]
	var file bytes.Buffer
	if err := former.Backup(t.Context(), &file, passphrase); err != nil {
		t.Fatal(err)
	}
	former.kill()
	n := newNode(t, "restored", nil)
	if _, err := cluster.RestoreBackup(t.Context(), n.cfg, &file, passphrase, cluster.RestoreOptions{Name: "restored"}); err != nil {
		t.Fatal(err)
	}
	n.open()
	check := func(who string) {
		if fsm.Nodes.Get(n.State().Read(), "restored") == nil {
			t.Errorf("%s has the state of the backup", who)
		}
	}

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	led := make(chan error)
	go func() {
		led <- n.Lead(ctx, func(context.Context) error {
			check("a loop of the leader")
			cancel()
			return nil
		})
	}()
	(&testCluster{t: t}).eventually("a read succeeds", func() bool {
		_, err := n.ReadIndex(t.Context())
		return err == nil
	})
	check("a linearizable read")
	if err := <-led; err != nil {
		t.Error(err)
	}
}
