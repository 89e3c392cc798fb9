package cost

// NodePower is the latest reading of a node. A value that is absent is unknown.
type NodePower struct {
	Node    string   `json:"node"`
	Watts   *float64 `json:"watts,omitzero"`   // without the facility's overhead (PUE)
	Source  string   `json:"source,omitzero"`  // of watts: redfish, rapl or estimate
	Celsius *float64 `json:"celsius,omitzero"` // of the hottest CPU
}
