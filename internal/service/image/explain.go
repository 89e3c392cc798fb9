package image

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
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
	noteLost(plan)
	return nil
}

// noteLost warns of the images whose last copy leaves the cluster, as with a node that is removed by force.
func noteLost(plan *service.Plan) {
	for _, c := range plan.Changes {
		stored := fsm.Replicas.Get(plan.Before, c.Key)
		if c.Kind != api.KindReplica || stored == nil || stored.Kind != api.KindImage {
			continue
		}
		image := fsm.Images.Get(plan.After, stored.Of)
		if image == nil || !obtainable(plan.Before, image) || obtainable(plan.After, image) {
			continue
		}
		plan.Add(plannote.Warning("image_lost",
			"image %s loses its only copy, which is on node %s; if that node still works, save the image first with: %s",
			stored.Of, stored.Node, cmdline.New("image export %s --out FILE", image.Name).In(image.Tenant)).On(api.KindImage, stored.Of))
	}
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
