package vuln

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	matcher "github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

// record is the outcome of the last scan of an object.
type record struct {
	Basis     string    `json:"basis,omitzero"`      // see fsm.VulnBasis
	StartedAt time.Time `json:"started_at,omitzero"` // of the VM
	ScannedAt time.Time `json:"scanned_at,omitzero"` // of the inventory; zero: there is none
	Problem   string    `json:"problem,omitzero"`    // why the last scan failed; an older inventory stays
	Permanent bool      `json:"permanent,omitzero"`  // the content of the image causes the problem
	NoSystem  bool      `json:"no_system,omitzero"`
}

type storedScan struct {
	record
	Inventory matcher.Inventory `json:"inventory"`
}

// store is a directory with one file for each object. It is a cache: a lost file only costs a scan.
type store string

func (s store) path(o Object) string {
	return filepath.Join(string(s), filepath.Base(api.VulnSummaryName(o.Kind, o.ID))+".json")
}

func (s store) read(o Object) (storedScan, error) {
	content, err := os.ReadFile(s.path(o))
	if err != nil {
		return storedScan{}, err
	}
	var scan storedScan
	if err := json.Unmarshal(content, &scan); err != nil {
		return storedScan{}, fmt.Errorf("read %s: %w", s.path(o), err)
	}
	return scan, nil
}

func (s store) write(o Object, scan storedScan) error {
	content, err := json.Marshal(scan)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(string(s), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(s.path(o), content, 0o600)
}

func (s store) remove(o Object) error {
	if err := os.Remove(s.path(o)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// keepOnly removes the files of all other objects.
func (s store) keepOnly(objects []Object) error {
	kept := map[string]bool{}
	for _, o := range objects {
		kept[s.path(o)] = true
	}
	files, err := os.ReadDir(string(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, file := range files {
		if path := filepath.Join(string(s), file.Name()); !kept[path] {
			err = errors.Join(err, os.Remove(path))
		}
	}
	return err
}
