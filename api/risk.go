package api

// Protections that a change can end.
const (
	RiskBackups     = "backups"
	RiskReplication = "replication"
	RiskStandby     = "standby"
	RiskHA          = "ha"
	RiskSnapshots   = "snapshots"
	RiskForward     = "forward"
	RiskAlertRoute  = "alert_route"
)

// RisksMax is how many risks one plan lists. A note counts the others.
const RisksMax = 200

// Risk is a protection that a change ends, a condition that it makes fail, or both.
type Risk struct {
	Kind string `json:"kind"`
	Key  string `json:"key"`
	// backups, replication, standby, ha, snapshots, forward, alert_route, connection, fallback_link or copy
	Protection string `json:"protection,omitzero"`
	Condition  string `json:"condition,omitzero"` // its code
	Text       string `json:"text"`               // also a warning among the plan's notes
}
