package service

// BalanceReport is the result of the leader's last round of automatic balancing.
type BalanceReport struct {
	Summary    string `json:"summary"`
	Unmeasured string `json:"unmeasured,omitzero"` // a node without recent metrics
	Overloaded string `json:"overloaded,omitzero"` // a node that no migration can relieve
}
