package api

// AuditRepairArgs ask a node to repair its audit log.
type AuditRepairArgs struct {
	AcceptLoss bool `json:"accept_loss,omitzero"` // give up the records that no other node supplies
}

// AuditRepair is the result of the repair of a node's audit log.
type AuditRepair struct {
	Damage     string `json:"damage,omitzero"`     // that was acknowledged; empty: none is known
	Recovering bool   `json:"recovering,omitzero"` // records are still being recovered
}
