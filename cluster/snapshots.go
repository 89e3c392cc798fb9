package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/debvisor/debvisor/internal/lib/writeback"
)

const (
	snapshotsKept    = 2
	sameInstallsMax  = 3       // of one snapshot in a row, before the process ends
	snapshotBytesMax = 8 << 20 // of entries between snapshots; a start replays about 4 MiB a second
	snapshotMeta     = "meta.json"
	snapshotState    = "state.bin"
	unfinishedSuffix = ".tmp" // of the directory of a snapshot that is being written
)

// snapshots is the file snapshot store. It notices when the leader installs
// one snapshot again and again: Raft can wedge on a log that conflicts with a
// snapshot, and a restart heals what the running process does not.
type snapshots struct {
	*raft.FileSnapshotStore
	dir   string
	fatal func(Fatal)

	mu          sync.Mutex // guards what follows
	index, term uint64     // of the last snapshot that was installed
	repeats     int
}

// openSnapshotFiles creates the directory itself, because the library lets every user read what it creates.
func openSnapshotFiles(d *dataDir, logger hclog.Logger) (*raft.FileSnapshotStore, error) {
	if err := os.MkdirAll(d.file(dirSnapshots), dirMode); err != nil {
		return nil, err
	}
	return raft.NewFileSnapshotStoreWithLogger(d.path, snapshotsKept, logger)
}

func openSnapshots(d *dataDir, logger hclog.Logger, fatal func(Fatal)) (*snapshots, error) {
	files, err := openSnapshotFiles(d, logger.Named("snapshot"))
	if err != nil {
		return nil, fmt.Errorf("open snapshots: %w", err)
	}
	s := &snapshots{FileSnapshotStore: files, dir: d.file(dirSnapshots), fatal: fatal}
	if err := s.verify(s.dir, logger); err != nil {
		return nil, damaged(d, err)
	}
	return s, nil
}

// leftOver reports whether a directory is what a process died over: a snapshot that it was writing, or an
// older one that it was removing. The store clears neither away.
func (s *snapshots) leftOver(dir, name string) bool {
	if strings.HasSuffix(name, unfinishedSuffix) {
		return true
	}
	if _, err := os.Stat(filepath.Join(dir, name, snapshotMeta)); !errors.Is(err, fs.ErrNotExist) {
		return false
	}
	var term, index uint64
	_, err := fmt.Sscanf(name, "%d-%d-", &term, &index)
	return err == nil && index > 0 && index <= s.latest()
}

// verify reads the newest snapshot whole and the description of all: the store
// itself passes over what it cannot read, and falling back to an older one
// would lose what the log no longer holds. What is left over is removed.
func (s *snapshots) verify(dir string, logger hclog.Logger) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("read snapshots: %w", err)
	}
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if s.leftOver(dir, e.Name()) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
				logger.Warn("cannot remove incomplete Raft snapshot", "error", err)
			}
			continue
		}
		text, err := os.ReadFile(filepath.Join(dir, e.Name(), snapshotMeta))
		if err != nil {
			return fmt.Errorf("snapshot %s: %w", e.Name(), err)
		}
		var meta raft.SnapshotMeta
		if err := json.Unmarshal(text, &meta); err != nil || meta.ID != e.Name() || !strings.HasPrefix(meta.ID, fmt.Sprintf("%d-%d-", meta.Term, meta.Index)) {
			return fmt.Errorf("snapshot %s: its metadata is corrupt", e.Name()) // nothing else guards where in the log it is
		}
	}
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return err
	}
	_, content, err := s.Open(list[0].ID)
	if err != nil {
		return fmt.Errorf("snapshot %s: %w", list[0].ID, err)
	}
	return content.Close()
}

// latest is the index of the newest snapshot, or 0.
func (s *snapshots) latest() uint64 {
	list, err := s.List()
	if err != nil || len(list) == 0 {
		return 0
	}
	return list[0].Index
}

// Create implements raft.SnapshotStore.
func (s *snapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		return nil, err
	}
	state := filepath.Join(s.dir, sink.ID()+unfinishedSuffix, snapshotState)
	return &countedSink{
		SnapshotSink: sink,
		done:         func() { s.finished(index, term) },
		flush:        func() error { return writeback.SyncPath(state) },
	}, nil
}

// finished counts the installs of one position in a row.
func (s *snapshots) finished(index, term uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if index != s.index || term != s.term {
		s.index, s.term, s.repeats = index, term, 0
	}
	s.repeats++
	if s.repeats == sameInstallsMax {
		s.fatal(Fatal{ExitStatus: ExitRestart, Err: fmt.Errorf("the snapshot at index %d was installed %d times in a row; a restart is required",
			index, s.repeats)})
	}
}

type countedSink struct {
	raft.SnapshotSink
	done func()
	own  bool // this node takes it, and it is no install

	pacer writeback.Pacer
	flush func() error
}

// Write implements io.Writer. A large state has hundreds of megabytes, and the log would wait behind a single flush of them.
func (c *countedSink) Write(p []byte) (int, error) {
	n, err := c.SnapshotSink.Write(p)
	if err != nil {
		return n, err
	}
	return n, c.pacer.Wrote(n, c.flush)
}

// markOwn keeps a snapshot that this node takes from being counted. Raft takes the same one again and
// again while its log is empty, as it is after an install.
func markOwn(sink raft.SnapshotSink) {
	if c, ok := sink.(*countedSink); ok {
		c.own = true
	}
}

// Close implements io.Closer.
func (c *countedSink) Close() error {
	err := c.SnapshotSink.Close()
	if err == nil && !c.own {
		c.done()
	}
	return err
}

// snapshotHead begins every snapshot, so that one of another cluster is
// recognized before a row of it is read.
func snapshotHead(clusterID string) string { return "debvisor cluster " + clusterID + "\n" }

func checkSnapshotHead(r io.Reader, clusterID string) error {
	want := snapshotHead(clusterID)
	have := make([]byte, len(want))
	if _, err := io.ReadFull(r, have); err != nil {
		return fmt.Errorf("snapshot: %w", err)
	}
	if string(have) != want {
		return fmt.Errorf("the snapshot does not belong to cluster %s", clusterID)
	}
	return nil
}
