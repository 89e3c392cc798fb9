//go:build e2e

package cluster_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

func TestARestoredClusterLearnsOfALaterRollbackFromTheStore(t *testing.T) {
	s := newPoolSite(t, "--shared --path DIR")
	s.run("vm create db --memory 64MiB --disk 4MiB --pool local")
	s.backUp("db", "good")
	s.run("vm snapshot create db clean")
	s.backUp("db", "ruined")
	s.run("backup-store backup-cluster vault")
	s.run("backup extract cluster --url %[1]s/vault --recovery-key %[1]s/key --out %[1]s/rescue", s.dir)
	s.backUp("db", "worse")
	s.run("vm snapshot revert db clean --yes")
	harness.Until(t, time.Minute, "the store has the rollback", func() (bool, string) {
		var b api.Backup
		r := s.run("backup show worse -o json")
		decode(t, r, &b)
		return b.StoredHold.LaterForks != nil, r.Stdout
	})
	s.whileOff(func() {
		s.check(os.RemoveAll(s.host.DataDir()))
		s.run("cluster restore %[1]s/rescue/cluster.backup --passphrase-file %[1]s/rescue/cluster.passphrase %s", s.dir,
			strings.Join(place(s.host), " "))
	})
	s.run("backup-store attach vault --url %[1]s/vault --recovery-key %[1]s/key --take-over", s.dir)
	s.run("cluster confirm-restore --yes")
	s.run("backup prune db --keep-last 1 --yes")
	s.retries("vm recover db")
	s.runsWith("db", "good")
}
