package app

import (
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// partsOf lists the objects of an installation and the volumes of its VMs. A missing object has its declared name.
func partsOf(view *fsm.View, whole api.Object) (parts []service.Ref) {
	app := as[api.App](whole)
	add := func(kind, name string) {
		if part := (service.Ref{Kind: kind, Key: api.Key(app.Tenant, name)}); !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	for _, record := range app.Objects {
		o := owned(view, app, record)
		if o != nil {
			add(record.Kind, o.Head().Name)
		} else if named(view, record.Kind, app.Tenant, record.Name) == nil {
			add(record.Kind, record.Name)
		}
		if vm := as[api.VM](o); vm != nil {
			for _, disk := range vm.Disks {
				add(api.KindVolume, disk.Volume)
			}
		}
	}
	return parts
}

func logOfParts(view *fsm.View, whole api.Object) ([]service.Ref, func(*api.Change) bool) {
	parts := partsOf(view, whole)
	return parts, func(c *api.Change) bool { return slices.Contains(parts, service.Ref{Kind: c.Kind, Key: c.Key}) }
}

// lostData reports whether a volume of an installation is lost, which the state of a stopped VM does not show.
func lostData(view *fsm.View, app *api.App) bool {
	for _, part := range partsOf(view, app) {
		volume := as[api.Volume](fsm.ObjectOf(view, part.Kind, part.Key))
		if volume == nil {
			continue
		}
		for stored := range fsm.Replicas.By(view, "of_id", volume.ID) {
			if stored.State == api.ReplicaLost && !stored.Delete {
				return true
			}
		}
	}
	return false
}
