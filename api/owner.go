package api

// Owner is the user or API key that last saved an object which acts on others.
type Owner struct {
	Meta                 // Name is KIND/KEY of the object
	Principal   string   `json:"principal"`    // e.g. user:ada
	PrincipalID string   `json:"principal_id"` // a new user or key with the same name inherits nothing
	Roles       []string `json:"roles"`        // at that time; their deny rules still hold when the owner is gone
}

// Validate implements Object. Only Apply writes the kind.
func (*Owner) Validate() error { return nil }

// OwnedObject is an object that acts on others, with the user or API key whose permissions it uses.
type OwnedObject struct {
	Kind     string   `json:"kind"`
	Tenant   string   `json:"tenant,omitzero"`
	Name     string   `json:"name"`
	Owner    string   `json:"owner,omitzero"`    // e.g. user:ada; omitted if it was saved before cluster version 3, or by another region
	Warnings []string `json:"warnings,omitzero"` // work that is suspended or omitted, and selectors with an empty value
	Hints    []string `json:"hints,omitzero"`    // the warnings without commands and flags; absent: they have none
}
