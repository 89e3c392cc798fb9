package sim

import "time"

// Wave is the course of what a guest uses.
func Wave(age time.Duration, phase float64) float64 { return wave(age, phase) }

// DataAt is what a simulated volume held at a snapshot, or holds now.
var DataAt = dataAt

// ApplyDisk rolls a simulated disk back to a snapshot.
var ApplyDisk = diskFiles{}.ApplyDisk

// dataAt is what a simulated volume held at a snapshot, or holds now.
func dataAt(path, moment string) (string, error) {
	c, _, err := contentAt(path, moment)
	return c.Data, err
}
