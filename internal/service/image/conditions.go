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

// obtainable reports whether a node can get the file of an image. A node that is down still counts, because it may return.
func obtainable(view *fsm.View, image *api.Image) bool {
	ready := func(stored *api.Replica) bool { return stored.State == api.ReplicaReady && !stored.Delete }
	return image.URL != "" || slices.ContainsFunc(slices.Collect(fsm.Replicas.By(view, "of_id", image.ID)), ready)
}

// judgeImages reports the images whose file only a user can provide.
func judgeImages(r *service.Report) {
	for image := range fsm.Images.All(r.View) {
		if obtainable(r.View, image) {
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
