package journal

import (
	"bytes"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// incidentSuffix names the file that holds the Incident, beside the journal's file.
const incidentSuffix = ".incident"

// Incident records that a journal's file was damaged, or that records are lost. It outlasts restarts.
type Incident struct {
	Time         time.Time `json:"time"`
	Reason       string    `json:"reason"`                // empty: there was no incident
	File         string    `json:"file,omitzero"`         // where the damaged file is kept
	LostThrough  uint64    `json:"lost_through,omitzero"` // the journal begins after this index, because a record is lost
	Acknowledged bool      `json:"acknowledged,omitzero"`
	LossAccepted bool      `json:"loss_accepted,omitzero"` // records that no other node supplies may be given up
}

// Incident returns the last incident.
func (j *Journal) Incident() Incident {
	j.noting.Lock()
	defer j.noting.Unlock()
	return j.incident
}

// Acknowledge durably marks the last incident as seen.
func (j *Journal) Acknowledge(acceptLoss bool) error {
	return j.noteIncident(func(i *Incident) {
		i.Acknowledged = true
		i.LossAccepted = acceptLoss
	})
}

func (j *Journal) noteIncident(change func(*Incident)) error {
	j.noting.Lock()
	defer j.noting.Unlock()
	incident := j.incident
	change(&incident)
	raw, err := json.Marshal(incident)
	if err != nil {
		return err
	}
	if err := atomicfile.Write(j.cfg.Path+incidentSuffix, raw, 0o600); err != nil {
		return err
	}
	j.incident = incident
	return nil
}

func (j *Journal) loadIncident() {
	raw, err := os.ReadFile(j.cfg.Path + incidentSuffix)
	if errors.Is(err, os.ErrNotExist) {
		return
	}
	if err != nil || json.Unmarshal(raw, &j.incident) != nil {
		j.incident = Incident{Time: time.Now().UTC(), Reason: "the record of earlier damage is unreadable"}
	}
}

// setAsideIfDamaged precedes open. It leaves no file in the place of one that new records could not be added to.
func (j *Journal) setAsideIfDamaged() error {
	j.loadIncident()
	if !j.cfg.SetAsideDamaged || !Exists(j.cfg.Path) {
		return nil
	}
	damage := j.inspectAtOpen()
	if damage == nil || !causedByContent(damage) {
		return damage
	}
	path, err := filepath.EvalSymlinks(j.cfg.Path)
	if err != nil {
		return err
	}
	if err := j.keep(path, damage); err != nil {
		return err
	}
	j.trust()
	return Begin(path)
}

// causedByContent is false for an error that a new file would not cure, such as a missing permission.
func causedByContent(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno == syscall.EIO || errno == syscall.EBADMSG
	}
	return !errors.Is(err, bbolterrors.ErrTimeout)
}

// keep records an incident, and only then renames the file, so that no crash hides the damage.
func (j *Journal) keep(path string, damage error) error {
	now := time.Now().UTC()
	kept := path + ".damaged-" + now.Format("20060102-150405.000")
	reason := damage.Error()
	if known, ok := errors.AsType[*api.Error](damage); ok {
		reason = known.Message
	}
	err := j.noteIncident(func(i *Incident) { *i = Incident{Time: now, Reason: reason, File: kept, LostThrough: i.LostThrough} })
	if err != nil {
		return err
	}
	j.cfg.Logger.Error("the audit log is damaged; continuing with a new file", "kept", kept, "error", reason)
	return os.Rename(path, kept)
}

// SetAside replaces the file of an open journal that has damaged records. All records but the last become a gap.
func (j *Journal) SetAside() error {
	j.compacting.Lock()
	defer j.compacting.Unlock()
	return j.setAside(brokenAt(j.DamagedThrough()))
}

// replaceDamaged is SetAside for damage that Open has not looked for. It reports whether the file that Open found is replaced.
func (j *Journal) replaceDamaged(damage error) bool {
	j.compacting.Lock()
	defer j.compacting.Unlock()
	if j.db.Load() != j.opened {
		return true
	}
	if err := j.setAside(damage); err != nil {
		j.cfg.Logger.Error("cannot replace the damaged audit log", "damage", damage, "error", err)
		return false
	}
	return true
}

// setAside needs the lock compacting.
func (j *Journal) setAside(damage error) (err error) {
	defer recovered(&err)
	old := j.db.Load()
	err = j.replaceFile(damage)
	if j.db.Load() != old {
		err = errors.Join(err, old.Close()) // it waits for readers, which may still find the damage
		j.damaged.Store(0)
		j.distrusted.Store(false)
		j.trust()
	}
	return err
}

func (j *Journal) replaceFile(damage error) error {
	j.mu.Lock()
	defer j.mu.Unlock()
	for !j.started.IsZero() { // the writer would save its older list of gaps
		changed := j.changed
		j.mu.Unlock()
		<-changed
		j.mu.Lock()
	}
	if j.closed || j.failure != nil || len(j.gaps) > 0 && j.gaps[len(j.gaps)-1].through > j.stored.index {
		return api.Errorf(api.CodeUnavailable, "the audit log is incomplete or not writable").Do("[[see: %s]]", cmdline.New("health"))
	}
	j.writing.Lock()
	defer j.writing.Unlock()
	path, err := filepath.EvalSymlinks(j.cfg.Path)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(path + copySuffix); err != nil {
		return err
	}
	fresh, err := openFile(path + copySuffix)
	if err != nil {
		return err
	}
	gaps, err := j.copyLast(fresh)
	if err == nil {
		err = j.keep(path, damage)
	}
	if err != nil {
		return errors.Join(err, fresh.Close())
	}
	j.db.Store(fresh)
	j.gaps = gaps
	j.floor = position{}
	j.unwritable = os.Rename(fresh.Path(), path)
	if j.unwritable == nil {
		j.unwritable = atomicfile.SyncDir(filepath.Dir(path))
	}
	return j.unwritable
}

// copyLast writes the last record to a new file, with the gap before it.
func (j *Journal) copyLast(fresh *bbolt.DB) (gaps []gap, err error) {
	var last []Entry
	err = j.view(func(_ *bbolt.Tx, cursor *recordCursor) error {
		at, canonical, err := decodeRecord(cursor.Last())
		if err != nil {
			return err
		}
		raw := Raw{Index: at.index, Hash: at.hash, Canonical: bytes.Clone(canonical)}
		previous, _, err := decodeRecord(cursor.Prev())
		if err != nil {
			return err
		}
		gaps = []gap{{through: previous.index, end: previous.hash}}
		last, err = check(gap{from: previous, through: j.stored.index, end: j.stored.hash}, []Raw{raw})
		return err
	})
	if err != nil || len(last) == 0 {
		return nil, api.Errorf(api.CodeUnavailable, "the newest audit records are damaged").Do("retry in a minute, or restart the node")
	}
	return gaps, fresh.Update(func(tx *bbolt.Tx) error {
		if err := prepare(tx); err != nil {
			return err
		}
		if err := tx.Bucket([]byte(bucketMeta)).Put([]byte(keyGaps), encodeGaps(gaps)); err != nil {
			return err
		}
		return put(tx.Bucket([]byte(bucketRecords)), tx.Bucket([]byte(bucketObjects)), last[0].Record, last[0].Canonical)
	})
}
