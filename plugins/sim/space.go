package sim

import (
	"encoding/json"
	"os"
	"path/filepath"
	"time"
)

// SpaceFile, in the directory of a pool, holds a Space as JSON. The pool then reports that instead of the space of its file system.
// One in a directory above applies to all pools below it that have none.
const SpaceFile = ".simulated-space.json"

// Space is the size of a simulated pool, and a use that grows steadily.
type Space struct {
	SizeBytes   int64     `json:"size_bytes"`
	UsedBytes   int64     `json:"used_bytes"` // at At
	At          time.Time `json:"at"`
	BytesPerDay int64     `json:"bytes_per_day"`
}

// Used is the use at a time, from nothing to the size.
func (s Space) Used(at time.Time) int64 {
	return min(s.SizeBytes, max(0, s.UsedBytes+int64(float64(s.BytesPerDay)*at.Sub(s.At).Hours()/24)))
}

func simulatedSpace(pool *os.Root) (s Space, ok bool) {
	for dir := pool.Name(); dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if raw, err := os.ReadFile(filepath.Join(dir, SpaceFile)); err == nil {
			err = json.Unmarshal(raw, &s)
			return s, err == nil
		}
	}
	return s, false
}
