package fsm_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// withUploadedImage has an image of a 1 GiB disk on node2. stored reports another copy.
func withUploadedImage(t *testing.T) (h *hosts, image *api.Image, stored func(node string)) {
	h = newHosts(t, 1, 2)
	h.do(fsm.ActivateVersion.Entry(fsm.VersionActivate{Version: fsm.VersionImageCopies}))
	put(h.cluster, fsm.Images.Put, api.Image{Meta: api.Meta{Name: "old", Tenant: "default"}, Format: api.FormatQCOW2,
		SHA256: strings.Repeat("a", 64), SizeBytes: api.MiB})
	image = fsm.Images.Get(h.f.Read(), "default/old")
	stored = func(node string) {
		h.do(fsm.ReportReplica.Entry(fsm.ReplicaReport{Kind: api.KindImage, OfID: image.ID, Node: node, Pool: fsm.DefaultPool,
			Epoch: fsm.Nodes.Get(h.f.Read(), node).Epoch, State: api.ReplicaReady, SizeBytes: api.GiB}))
	}
	stored("node2")
	return h, image, stored
}

func TestTheOnlyCopyOfAUsedImageLeavesBeforeItsNode(t *testing.T) {
	h, image, stored := withUploadedImage(t)
	if err := fsm.CheckImagesRemain(h.f.Read(), "node2"); err != nil {
		t.Fatalf("an unused image holds its node: %v", err)
	}
	web := vm("web")
	web.Disks[0].Image = image.Name
	put(h.cluster, fsm.VMs.Put, web)
	remove := func() fsm.Entry { return fsm.RemoveNode.Entry(fsm.NodeRemove{Node: "node2"}) }
	h.wantRefusal(h.propose(remove()), "node drain node2")
	h.do(fsm.SubmitTask.Entry(fsm.TaskSubmit{Name: "drain", Verb: api.TaskDrain, Kind: api.KindNode, Object: "node2"}))
	h.wantRefusal(h.propose(remove()), "node1 has copied it")
	stored("node1")
	h.do(remove())
}

func TestADiskIsNotSmallerThanItsImage(t *testing.T) {
	h, image, _ := withUploadedImage(t)
	web := vm("web")
	web.Disks[0] = api.Disk{Name: "root", Image: image.Name, SizeBytes: api.GiB - api.MiB}
	h.wantRefusal(put(h.cluster, fsm.VMs.Put, web), "at least 1 GiB")
}
