package image

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// uploadGrace is how long the first upload of an image may take.
const uploadGrace = 6 * time.Hour

// judgeImages reports the images whose file only a user can provide. A node that is down still counts, because it may return.
func judgeImages(r *service.Report) {
	ready := func(stored *api.Replica) bool { return stored.State == api.ReplicaReady && !stored.Delete }
	for image := range fsm.Images.All(r.View) {
		if image.URL != "" || slices.ContainsFunc(slices.Collect(fsm.Replicas.By(r.View, "of_id", image.ID)), ready) {
			continue
		}
		key := api.Key(image.Tenant, image.Name)
		c := r.Check(&image.Meta, api.EventImageMissing).Do("image upload %s --file FILE", image.Name)
		if r.Now.Sub(image.CreatedAt) < uploadGrace {
			c.Unknown("no node has the file of image %s; its upload may still be running", key)
		} else {
			c.Fail("no node has the file of image %s; upload it, or delete the image", key)
		}
	}
}
