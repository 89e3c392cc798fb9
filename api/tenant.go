package api

// Tenant is an isolated group of objects. It cannot be deleted while it has objects or child tenants.
type Tenant struct {
	Meta
	Description string `json:"description,omitzero"`
	Parent      string `json:"parent,omitzero" refers:"tenant"` // parent tenant, whose quota also applies to this one
	Quota       *Quota `json:"quota,omitzero"`                  // omitted: no quota of its own
	Price       *Price `json:"price,omitzero"`                  // omitted: the parent's price, if any

	PriceBook       string `json:"price_book,omitzero" since:"2" refers:"price_book"` // instead of price
	LicenseRequired bool   `json:"license_required,omitzero" since:"2"`               // its users need a license for new use, here and below

	// domains at or below which it may create DNS zones; the most specific grant of all tenants counts
	DNSDomains []string `json:"dns_domains,omitzero" since:"3"`
	// list the packages of its running VMs daily through their guest agents, for vulnerability scores
	ScanGuests bool `json:"scan_guests,omitzero" since:"3"`

	// pool that the CLI and the panel choose for its new VMs; omitted: that of its parent, or of the cluster
	DefaultPool string `json:"default_pool,omitzero" since:"5" refers:"pool"`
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
	checkDomains(&p, "dns_domains", t.DNSDomains, DNSZonesTenantMax)
	if t.DefaultPool != "" {
		p.addErr(CheckName("default_pool", t.DefaultPool))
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
