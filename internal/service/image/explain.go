package image

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service"
)

// planNotes notes the downloads from the catalog. Their revisions are dropped, because the import precedes the apply that pins them.
func planNotes(_ service.Caller, plan *service.Plan) error {
	for _, c := range plan.Changes {
		image := fsm.Images.Get(plan.After, c.Key)
		if c.Kind != api.KindImage || len(c.Before) > 0 || image == nil {
			continue
		}
		if e, ok := catalog.Of(image); ok {
			plan.Add(plannote.Info(plannote.ImageDownload, "%s %s: %s would be downloaded from %s", api.KindImage, c.Key, e.Title,
				image.URL).On(c.Kind, c.Key))
			delete(plan.Revisions, c.Kind+"/"+c.Key)
		}
	}
	noteUnbootable(plan)
	noteOversized(plan)
	return nil
}

// noteOversized warns of new volumes that get a size from their image which their pool cannot hold. Apply refuses a stated size.
func noteOversized(plan *service.Plan) {
	for _, c := range plan.Changes {
		volume := fsm.Volumes.Get(plan.After, c.Key)
		if c.Kind != api.KindVolume || len(c.Before) > 0 || volume == nil || volume.SizeBytes != 0 {
			continue
		}
		image := fsm.ImageFor(plan.After, volume.Tenant, volume.Image)
		if image == nil {
			continue
		}
		size := fsm.ImageDiskBytes(plan.After, image)
		if most := poolBytes(plan.After, volume.Pool); most > 0 && size > most {
			plan.Add(plannote.Warning("pool_too_small",
				"volume %s gets %s from image %s, but pool %s holds at most %s; choose a larger pool", volume.Name,
				api.FormatSize(size), image.Name, volume.Pool, api.FormatSize(most)).On(c.Kind, c.Key))
		}
	}
}

// poolBytes is the largest size that a node has reported for a pool.
func poolBytes(view *fsm.View, pool string) (most int64) {
	for n := range fsm.Nodes.All(view) {
		for _, status := range n.Pools {
			if status.Pool == pool {
				most = max(most, status.TotalBytes)
			}
		}
	}
	return most
}
