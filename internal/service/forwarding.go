package service

// ForwardingReport is the result of a node's last attempt to apply the forwards.
type ForwardingReport struct {
	Index    uint64            `json:"index"`             // of the state that it applied
	Problem  string            `json:"problem,omitzero"`  // of all forwards
	Problems map[string]string `json:"problems,omitzero"` // by key of the forward
}

// APIAddressReport says whether a node holds the cluster address, or could hold it.
type APIAddressReport struct {
	Address string `json:"address"`
	Held    bool   `json:"held,omitzero"`
	Problem string `json:"problem,omitzero"`
}
