package libvirt

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sort"
	"time"
)

// Bounds of the times of a console's log. QEMU writes the log and knows no time;
// how long it was is noted whenever the guest is looked at.
const (
	logTimeEvery = 5 * time.Second // at least, between two notes
	logTimesMax  = 4096            // notes; then every second one is forgotten
	logTimeBytes = 16
	logTimesFile = "console.times"
)

// logTime notes that what lies before an offset of the log was printed by then.
type logTime struct {
	offset int64
	at     time.Time
}

func decodeTime(raw []byte) logTime {
	return logTime{offset: int64(binary.BigEndian.Uint64(raw)), at: time.Unix(0, int64(binary.BigEndian.Uint64(raw[8:])))}
}

func timesOf(log string) string { return filepath.Join(filepath.Dir(log), logTimesFile) }

// readTimes reads the notes about a log of that size, oldest first. Those that
// make no sense are left out: without them more of the log is shown.
func readTimes(log string, size int64) ([]logTime, error) {
	raw, err := os.ReadFile(timesOf(log))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read console log timestamps: %w", err)
	}
	var out []logTime
	rotated := rotatedAt(log)
	for ; len(raw) >= logTimeBytes && len(out) < 2*logTimesMax; raw = raw[logTimeBytes:] {
		t := decodeTime(raw)
		if !t.at.After(rotated) {
			continue
		}
		if t.offset <= 0 || t.offset > size || len(out) > 0 && (t.offset < out[len(out)-1].offset || t.at.Before(out[len(out)-1].at)) {
			continue
		}
		out = append(out, t)
	}
	return out, nil
}

func (t logTime) encode(raw []byte) []byte {
	raw = binary.BigEndian.AppendUint64(raw, uint64(t.offset))
	return binary.BigEndian.AppendUint64(raw, uint64(t.at.UnixNano()))
}

// writeTimes replaces the notes. They need not outlive a loss of power.
func writeTimes(log string, times []logTime) error {
	var raw []byte
	for _, t := range times {
		raw = t.encode(raw)
	}
	temp := timesOf(log) + ".new"
	if err := os.WriteFile(temp, raw, 0o600); err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	if err := os.Rename(temp, timesOf(log)); err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	return nil
}

// stampLog notes how long the log is now, if it grew.
func stampLog(log string, now time.Time) error {
	stat, err := os.Stat(log)
	if errors.Is(err, fs.ErrNotExist) || err == nil && stat.Size() == 0 {
		return nil
	}
	if err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	f, err := os.OpenFile(timesOf(log), os.O_RDWR|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	defer func() { _ = f.Close() }()
	length, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	note, last := logTime{stat.Size(), now}, make([]byte, logTimeBytes)
	if _, err := f.ReadAt(last, length-logTimeBytes); err == nil && decodeTime(last).at.After(rotatedAt(log)) {
		was := decodeTime(last)
		switch since := now.Sub(was.at); {
		case was.offset == note.offset || since >= 0 && since < logTimeEvery:
			return nil
		case since < 0 || was.offset > note.offset: // the clock was set back, or the log is another one
			return writeTimes(log, []logTime{note})
		}
	}
	if length >= logTimesMax*logTimeBytes {
		return thinTimes(log, note)
	}
	if _, err := f.Write(note.encode(nil)); err != nil {
		return fmt.Errorf("write console log timestamp: %w", err)
	}
	return nil
}

// thinTimes forgets every second note, and adds one.
func thinTimes(log string, note logTime) error {
	times, err := readTimes(log, note.offset)
	if err != nil {
		return err
	}
	for i := range len(times) / 2 {
		times[i] = times[2*i+1]
	}
	return writeTimes(log, append(times[:len(times)/2], note))
}

// shiftTimes follows a log whose first bytes were cut off.
func shiftTimes(log string, cut, size int64) error {
	times, err := readTimes(log, size+cut)
	if err != nil || len(times) == 0 {
		return err
	}
	var kept []logTime
	for _, t := range times {
		if t.offset -= cut; t.offset > 0 {
			kept = append(kept, t)
		}
	}
	return writeTimes(log, kept)
}

// beganAt is the offset before which everything in a log of that size was printed
// earlier than since.
func beganAt(log string, size int64, since time.Time) (int64, error) {
	times, err := readTimes(log, size)
	if err != nil {
		return 0, err
	}
	if i := sort.Search(len(times), func(i int) bool { return !times[i].at.Before(since) }); i > 0 {
		return times[i-1].offset, nil
	}
	return 0, nil
}
