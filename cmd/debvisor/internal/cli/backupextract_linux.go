package cli

import (
	"io"

	"github.com/debvisor/debvisor/cluster"
)

func clusterOfBackup(state io.Reader, passphrase string) (id string, _ error) {
	info, err := cluster.VerifyBackup(state, passphrase)
	return info.ClusterID, err
}
