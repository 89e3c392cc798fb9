package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/certificate/lib/tlspair"
)

// membershipFiles are the entries of a data directory that make it a node. The identity comes first:
// an interrupted reset must not leave a node that starts without its votes.
func membershipFiles() []string {
	return []string{fileIdentity, filePending, fileJoining, fileRestoring, fileSpool, fileCA, fileCert, fileKey, fileSeals, fileGossip,
		fileLinks, fileUnlogged, fileStable, fileLogBolt, dirLogWAL, dirSnapshots, fileJournal, tlspair.UploadedFile}
}

// Reset moves the identity, keys, Raft log and journal of a node, and the entries named in also, into a new
// subdirectory of its data directory and returns that. Init, Join and RestoreBackup then accept the
// directory. Nothing is deleted, and pools stay where they are. It refuses a directory that is in use or
// holds no node. An interrupted call can be repeated.
func Reset(dir string, also ...string) (string, error) {
	none := api.Errorf(api.CodeNotFound, "the data directory %s does not contain a node", dir).
		Do("check --data-dir; if it is right, no reset is needed")
	if _, err := os.Stat(dir); os.IsNotExist(err) {
		return "", none
	}
	d, err := openDir(dir)
	if err != nil {
		return "", err
	}
	defer d.close()
	if d.vacant() == nil {
		return "", none
	}
	aside, err := os.MkdirTemp(dir, "former-node-"+time.Now().UTC().Format(time.DateOnly)+"-")
	if err != nil {
		return "", unusable(err)
	}
	// The entries in also go before the last file that makes vacant fail, so that a repetition finds them.
	for _, name := range slices.Insert(membershipFiles(), 1, also...) {
		if err := os.Rename(d.file(name), filepath.Join(aside, name)); err != nil && !os.IsNotExist(err) {
			return "", fmt.Errorf("move %s aside: %w", name, err)
		}
	}
	return aside, d.sync()
}
