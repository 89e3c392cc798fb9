package alert

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/cluster/analysis"
	"github.com/debvisor/debvisor/fsm"
)

func (p *pass) licenses(out *observations, event string) {
	now := slices.MaxFunc([]time.Time{p.now, p.view.Time()}, time.Time.Compare)
	for l := range fsm.SoftwareLicenses.All(p.view) {
		if event == api.EventLicenseExceeded {
			if used := fsm.LicenseUnits(p.view, l, fsm.LicenseLoads(p.view, l, now)); used > l.Owned {
				out.add(analysis.Active, api.KindSoftwareLicense, l.Name, "software license %s: %d units used, %d owned", l.Name, used, l.Owned)
			}
		} else if fsm.SoftwareLicenseExpiring(l, now) {
			out.add(analysis.Active, api.KindSoftwareLicense, l.Name, "software license %s is valid through %s", l.Name, l.Expires)
		}
	}
	if event != api.EventLicenseExpiring {
		return
	}
	for stored := range fsm.Licenses.All(p.view) {
		l, key := fsm.LicenseAt(p.view, stored, now), api.Key(stored.Tenant, stored.Name)
		if !l.NeedsRenewal(p.view, now) {
			continue
		}
		o := out.add(analysis.Active, api.KindLicense, key, "license %s expires at %s", key, timeText(time.Unix(l.Claims.Expires, 0)))
		switch l.State {
		case api.LicenseGrace:
			o.Summary = "license " + key + " is in its grace period until " + timeText(l.GraceEnd)
		case api.LicenseExpired:
			o.Summary = "license " + key + " has expired"
		}
		if l.Mismatch {
			o.Summary += "; no node matches its fingerprints"
		}
	}
}
