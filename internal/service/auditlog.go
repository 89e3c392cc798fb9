package service

import "time"

// AuditLogReport is the size and the state of one node's audit log.
type AuditLogReport struct {
	FileBytes      int64  `json:"file_bytes"`
	UsedBytes      int64  `json:"used_bytes"`               // of the file; the rest is filled before it grows
	DailyBytes     int64  `json:"daily_bytes"`              // added in the last 24 hours
	AvailableBytes int64  `json:"available_bytes"`          // on its file system
	Unpruned       bool   `json:"unpruned,omitzero"`        // it keeps expired records, so the retention does not limit it
	DamagedThrough uint64 `json:"damaged_through,omitzero"` // index of the newest damaged record
	Problem        string `json:"problem,omitzero"`         // why it could not be measured

	Damage string `json:"damage,omitzero"` // that is not repaired or acknowledged
	Lossy  bool   `json:"lossy,omitzero"`  // its repair gives up records
}

// ForecastBytes is the size at which the log stops growing, if every day adds as much as the last one.
func (r *AuditLogReport) ForecastBytes(retention time.Duration) int64 {
	return int64(float64(r.DailyBytes) * retention.Hours() / 24)
}

// DaysUntilFull reports whether the log outgrows its file system, and when.
func (r *AuditLogReport) DaysUntilFull(retention time.Duration) (days int64, fills bool) {
	capacity := r.FileBytes + r.AvailableBytes
	if r.DailyBytes == 0 || !r.Unpruned && r.ForecastBytes(retention) <= capacity {
		return 0, false
	}
	return max(0, capacity-r.UsedBytes) / r.DailyBytes, true
}
