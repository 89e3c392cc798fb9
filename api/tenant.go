package api

// Tenant is an isolated group of objects. Deleting one is refused while
// objects belong to it, or other tenants lie below it.
type Tenant struct {
	Meta
	Description string `json:"description,omitzero"`
	Parent      string `json:"parent,omitzero"` // tenant whose quota counts for this one as well; empty: none
	Quota       *Quota `json:"quota,omitzero"`  // nil: no bound of its own
	Price       *Price `json:"price,omitzero"`  // nil: that of the parent, if there is one

	PriceBook       string `json:"price_book,omitzero" since:"2"`       // instead of price
	LicenseRequired bool   `json:"license_required,omitzero" since:"2"` // its users need a license for new use, here and below
}

// Validate implements Object.
func (t *Tenant) Validate() error {
	var p problems
	t.check(&p, false)
	checkDescription(&p, t.Description)
	if t.Parent != "" {
		p.addErr(CheckName("parent", t.Parent))
		if t.Parent == t.Name {
			p.add("parent", "is the tenant itself").Allow("another tenant, or nothing")
		}
	}
	t.Quota.check(&p)
	t.Price.check(&p)
	if t.PriceBook != "" {
		p.addErr(CheckName("price_book", t.PriceBook))
		if t.Price != nil {
			_ = p.add("price_book", "cannot be combined with price").Allow("one of the two")
		}
	}
	return p.err()
}
