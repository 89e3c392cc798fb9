package vmsource

import "slices"

// Choices are the values that a source accepts for its options, so that a form can offer them. A source that is refused has
// the choices that were found up to the refusal.
type Choices struct {
	Main        []string         `json:"main,omitzero"` // files that describe a VM
	VMs         []string         `json:"vms,omitzero"`
	Deployments []string         `json:"deployments,omitzero"`
	Properties  []PropertyChoice `json:"properties,omitzero"`
	Disks       []string         `json:"disks,omitzero"`    // devices whose file was not found
	Networks    []string         `json:"networks,omitzero"` // keys for Source.Connect
}

// PropertyChoice is an OVF property that the user can set.
type PropertyChoice struct {
	Key      string `json:"key"`
	Default  string `json:"default,omitzero"` // omitted for a secret, and once the user has set a value
	Secret   bool   `json:"secret,omitzero"`
	Required bool   `json:"required,omitzero"` // it still needs a value
}

func (c *Choices) addNetworks(networks []Network) {
	for _, n := range networks {
		if !slices.Contains(c.Networks, n.key()) {
			c.Networks = append(c.Networks, n.key())
		}
	}
}

func (p *ovfProperty) choice(given bool) PropertyChoice {
	c := PropertyChoice{Key: p.key, Secret: p.password, Required: !given && p.value == "" && p.brokenBound("Len", 0) != ""}
	if !given && !p.password {
		c.Default = p.value
	}
	return c
}
