package node

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/cluster"
)

// privateDirs matches the directories of the data directory that only the agent's user may enter. Any other directory may be an
// administrator's own pool or mount point. The libvirt adapter guards dirPools and DirDomains, and dnsmasq reads DirNetworks.
const privateDirs = "audit audit-salvaged backup-cache ceph commands devices disk-records dns-zones former-node-* guests host-config " +
	"inventories job-logs metrics pool-marks raft-wal recovery-points redundancy restore-checkpoints sim simulated-host snapshots " +
	"standby-* thin vuln-feed zfs"

// correctModes takes all access to the node's own files and directories from other users. A private directory hides everything below
// it, so the work does not grow with the data.
func correctModes(dataDir string) error {
	if _, err := cluster.ReadIdentity(dataDir); err != nil {
		return nil //nolint:nilerr // it may be any directory, and opening the node says what is wrong
	}
	entries, err := os.ReadDir(dataDir)
	for _, entry := range entries {
		path := filepath.Join(dataDir, entry.Name())
		own := slices.ContainsFunc(strings.Fields(privateDirs), func(pattern string) bool {
			matches, _ := filepath.Match(pattern, entry.Name()) // the patterns are valid
			return matches
		})
		if own || entry.Type().IsRegular() && path != cluster.CAFile(dataDir) { // an administrator may publish the CA's certificate
			err = errors.Join(err, makePrivate(path))
		}
	}
	return err
}

func makePrivate(path string) error {
	const groupAndOthers = 0o077
	info, err := os.Stat(path)
	if err == nil && info.Mode()&groupAndOthers != 0 {
		err = os.Chmod(path, info.Mode()&^groupAndOthers)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}
