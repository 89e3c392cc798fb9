package image

import (
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/vm/lib/spareimage"
)

// uploadGrace is how long the first upload of an image may take, and then its second copy.
const uploadGrace = 6 * time.Hour

func replicasOf(view *fsm.View, image *api.Image) []*api.Replica {
	return slices.Collect(fsm.Replicas.By(view, "of_id", image.ID))
}

// obtainable reports whether a node can get the file of an image. A node that is down still counts, because it may return.
func obtainable(view *fsm.View, image *api.Image) bool {
	return image.URL != "" || len(spareimage.Complete(replicasOf(view, image))) > 0
}

// judgeImages reports the images whose file only a user can provide.
func judgeImages(r *service.Report) {
	hosts := 0
	for n := range fsm.Nodes.All(r.View) {
		if !n.Witness {
			hosts++
		}
	}
	for image := range fsm.Images.All(r.View) {
		if image.URL != "" {
			continue
		}
		switch copies := spareimage.Complete(replicasOf(r.View, image)); {
		case len(copies) == 0:
			judgeMissing(r, image)
		case len(copies) == 1 && hosts > 1 && r.View.ClusterVersion() >= fsm.Version5:
			judgeOnlyCopy(r, image, copies[0])
		}
	}
}

func judgeMissing(r *service.Report, image *api.Image) {
	key := api.Key(image.Tenant, image.Name)
	c := r.Check(&image.Meta, api.EventImageMissing).Do("image upload %s --file FILE", image.Name)
	if r.Now.Sub(image.CreatedAt) < uploadGrace {
		c.Unknown("no node has the file of image %s; its upload may still be running", key)
	} else {
		c.Fail("no node has the file of image %s; upload it, or delete the image", key)
	}
}

func judgeOnlyCopy(r *service.Report, image *api.Image, only *api.Replica) {
	const text = "image %s would be lost with node %s, because %s"
	key := api.Key(image.Tenant, image.Name)
	c := r.Check(&image.Meta, api.EventImageOnOneNode)
	next := spareimage.SecondHolder(image, replicasOf(r.View, image), fsm.Nodes.All(r.View), fsm.Pools.Get(r.View, fsm.DefaultPool))
	switch {
	case r.Down(only.Node):
		c.Fail("the only copy of image %s is on node %s, which is down", key, only.Node).Because(api.KindNode, only.Node)
	case next == "":
		c.Fail(text, key, only.Node, "no other node can take a copy")
		c.Manually("Make sure that another node is up and not cordoned, and has %s free in the pool local. That pool must be "+
			"encrypted if the image's pool is. Until then, keep a copy of your own.", api.FormatSize(2*image.SizeBytes))
		c.See("image export %s --out FILE", image.Name)
	case r.Now.Sub(only.CreatedAt) < uploadGrace:
		c.Unknown("node %s is making the second copy of image %s", next, key)
	default:
		c.Fail(text, key, only.Node, "node "+next+" has not finished its copy")
		c.Manually("If that takes long, read the agent's log on node %s. Until then, keep a copy of your own.", next)
		c.See("image export %s --out FILE", image.Name)
	}
}
