package dns

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// logOfRecords follows the zone's serial, which rises with every change of what a record serves.
func logOfRecords(view *fsm.View, whole api.Object) ([]service.Ref, func(*api.Change) bool) {
	zone := fsm.DNSZones.Get(view, api.Key(whole.Head().Tenant, whole.Head().Name))
	inZone := func(r api.DNSRecord) bool { return r.Tenant == zone.Tenant && r.Zone == zone.Name }
	return []service.Ref{{Kind: fsm.DNSStates.Kind(), Key: zone.Domain}}, func(c *api.Change) bool {
		if c.Kind != api.KindDNSRecord {
			return false
		}
		before, after := service.Sides[api.DNSRecord](c)
		return inZone(before) || inZone(after)
	}
}
