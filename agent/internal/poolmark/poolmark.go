// Package poolmark lets a local directory pool recognize its storage, so that nothing is written below an empty mount point.
// A node leaves a file with a random name in the pool, and notes that name in its data directory.
package poolmark

import (
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const (
	markPrefix = ".debvisor-pool-"
	acceptName = ".debvisor-accept" // an administrator creates it on a new disk
)

// Pool is a local directory pool on this node. Its methods block for as long as its disk does.
type Pool struct {
	Meta    *api.Meta
	Path    string
	DataDir string
	// HasVolume reports whether the directory holds a volume that the cluster expects in it, which is as good as the mark.
	HasVolume func() bool
}

func (p Pool) noteFile() string {
	return filepath.Join(p.DataDir, "pool-marks", fmt.Sprintf("%s-%.8x", p.Meta.Name, sha256.Sum256([]byte(p.Meta.ID+p.Path))))
}

// Check refuses other storage than the one that this node has marked. It writes nothing.
func (p Pool) Check() (marked bool, _ error) {
	_, unaccepted := os.Lstat(filepath.Join(p.Path, acceptName)) // first, because Mark removes it last
	if unaccepted == nil {
		return false, nil
	}
	name, err := os.ReadFile(p.noteFile())
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	_, err = os.Lstat(filepath.Join(p.Path, string(name)))
	if !errors.Is(err, fs.ErrNotExist) {
		return err == nil, err
	}
	if p.HasVolume() {
		return false, nil
	}
	return false, api.Errorf(api.CodeUnavailable, "%s is not the storage that this node has used for it", p.Path).
		On(api.KindPool, p.Meta.Name).Do("mount its disk; only if that disk was replaced, mount the new one and run on this node: "+
		"mkdir -p %s && touch %s", cmdline.Quote(p.Path), cmdline.Quote(filepath.Join(p.Path, acceptName)))
}

// Mark marks storage that passes Check. Any former storage of the pool then fails it.
func (p Pool) Mark() error {
	marked, err := p.Check()
	if err != nil || marked {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(p.noteFile()), 0o700); err != nil {
		return err
	}
	name := markPrefix + rand.Text()
	if err := atomicfile.Write(filepath.Join(p.Path, name), nil, 0o600); err != nil {
		return err
	}
	if err := atomicfile.Write(p.noteFile(), []byte(name), 0o600); err != nil {
		return err
	}
	if err := os.Remove(filepath.Join(p.Path, acceptName)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}
