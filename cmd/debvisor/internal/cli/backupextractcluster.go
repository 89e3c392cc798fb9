package cli

import (
	"context"
	"crypto/rand"
	"os"

	"github.com/debvisor/debvisor/internal/service/backup/lib/clusterbackup"
)

// writeCluster assembles a deduplicated cluster backup into the same two files that the older layout holds.
func (w *extractWriter) writeCluster(ctx context.Context) error {
	stored, err := clusterbackup.Open(ctx, w.backup.repo, w.backup.manifest)
	if err != nil {
		return err
	}
	if w.salvage {
		w.step("checking the audit log")
		w.omittedThrough, err = stored.Salvage()
		if err != nil {
			return err
		}
	}
	w.step("writing cluster.backup")
	passphrase := rand.Text()
	err = w.create("cluster.backup", func(f *os.File) error { return stored.Extract(f, passphrase) })
	if err != nil {
		return err
	}
	return w.writeText("cluster.passphrase", []byte(passphrase))
}
