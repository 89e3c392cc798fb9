package zonefile

import (
	"maps"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Revert lists the changes that give a zone its former records again, ordered like those of an import. Both lists have the records
// of the whole tenant. Records get their former names, because HCL files refer to those.
func Revert(zone string, current, former []api.DNSRecord) (changes []Change, _ error) {
	left := map[string]*api.DNSRecord{}
	for i, r := range current {
		left[r.Name] = &current[i]
	}
	for _, r := range former {
		if r.Zone != zone {
			continue
		}
		before := left[r.Name]
		delete(left, r.Name)
		r.Meta = api.Meta{Tenant: r.Tenant, Name: r.Name, Labels: r.Labels}
		switch {
		case before == nil:
		case before.Zone != zone:
			return nil, api.Errorf(api.CodeConflict, "dns_record %s now belongs to zone %s", r.Name, before.Zone).
				Do("delete it there, or create it again with another name")
		case sameRecord(before, &r):
			continue
		default:
			r.Modified = before.Modified
		}
		changes = append(changes, Change{Before: before, After: &r})
	}
	for _, r := range left {
		if r.Zone == zone {
			changes = append(changes, Change{Before: r})
		}
	}
	sortChanges(changes)
	return changes, nil
}

func sameRecord(a, b *api.DNSRecord) bool {
	sameTTL := a.TTL == b.TTL || a.TTL != nil && b.TTL != nil && *a.TTL == *b.TTL
	return sameTTL && a.Host == b.Host && a.Type == b.Type && a.Description == b.Description &&
		slices.Equal(a.Values, b.Values) && maps.Equal(a.Labels, b.Labels)
}
