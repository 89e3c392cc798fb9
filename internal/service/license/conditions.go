package license

import (
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// licenseTime never goes back, as in the rules that enforce licenses.
func licenseTime(r *service.Report) time.Time {
	if r.View.Time().After(r.Now) {
		return r.View.Time()
	}
	return r.Now
}

func judgeSoftware(r *service.Report) {
	now := licenseTime(r)
	for l := range fsm.SoftwareLicenses.All(r.View) {
		const units = "software license %s: %d units used, %d owned"
		c := r.Check(&l.Meta, api.EventLicenseExceeded)
		if used := fsm.LicenseUnits(r.View, l, fsm.LicenseLoads(r.View, l, now)); used > l.Owned {
			c.Fail(units, l.Name, used, l.Owned)
			c.Manually("Buy more units and record the new total, or stop VMs that use the license.")
			c.Do("software-license set %s --owned UNITS", l.Name)
		} else {
			c.OK(units, l.Name, used, l.Owned)
		}
		c = r.Check(&l.Meta, api.EventLicenseExpiring)
		if fsm.SoftwareLicenseExpiring(l, now) {
			c.Fail("software license %s is valid through %s", l.Name, l.Expires)
			c.Manually("Renew the license with its vendor.")
			c.Do("software-license set %s --expires DATE", l.Name)
		} else {
			c.OK("software license %s needs no renewal", l.Name)
		}
	}
}

func judgeLicenses(r *service.Report) {
	now := licenseTime(r)
	for stored := range fsm.Licenses.All(r.View) {
		l := fsm.LicenseAt(r.View, stored, now)
		c := r.Check(&stored.Meta, api.EventLicenseExpiring)
		c.Manually("Get a renewed license from its issuer.")
		c.Do("license install FILE")
		mismatch := ""
		if l.Mismatch {
			mismatch = "; no node matches its fingerprints"
		}
		switch {
		case !l.NeedsRenewal(r.View, now):
			c.OK("license %s needs no renewal", c.Key())
		case l.State == api.LicenseGrace:
			c.Fail("license %s is in its grace period until %s%s", c.Key(), service.TimeText(l.GraceEnd), mismatch)
		case l.State == api.LicenseExpired:
			c.Fail("license %s has expired%s", c.Key(), mismatch)
		default:
			c.Fail("license %s expires at %s%s", c.Key(), service.TimeText(time.Unix(l.Claims.Expires, 0)), mismatch)
		}
	}
}
