package service

import "github.com/debvisor/debvisor/internal/service/link/lib/linkwatch"

// LinkReport is what a node knows about its primary and its fallback link.
type LinkReport struct {
	Network string                        `json:"network"`          // the fallback network that it is about
	Peers   map[string][2]linkwatch.State `json:"peers,omitzero"`   // by name, and then by linkwatch.Link
	Problem string                        `json:"problem,omitzero"` // why it cannot use the network; follows its name
	Remedy  string                        `json:"remedy,omitzero"`  // for Problem, in full sentences
}
