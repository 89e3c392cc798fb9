// Package spareimage says which nodes keep spare copies of images, so that neither an image nor a failover depends on one node.
package spareimage

import (
	"bytes"
	"crypto/sha256"
	"slices"

	"github.com/debvisor/debvisor/api"
)

// Copies is the number of nodes that keep an image for failovers. Any other node can fetch it from them.
const Copies = 3

// Needed lists the images without which a VM with HA or a standby cannot start on another node. The images of its disks are in
// their pool.
func Needed(vm *api.VM) (names []string) {
	if vm == nil || vm.Standby == nil && (vm.HA == "" || vm.HA == api.HANone) {
		return nil
	}
	if vm.Boot != nil {
		names = append(names, vm.Boot.Kernel, vm.Boot.Initrd)
	}
	for _, drive := range vm.CDROMs {
		names = append(names, drive.Image)
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" })
}

// Holders names the nodes that keep an image. A hash orders them, so all nodes agree, and the loss of one replaces only that one.
func Holders(imageID string, nodes []*api.Node) (names []string) {
	rank := map[string][]byte{}
	for _, n := range nodes {
		if !n.Witness && n.Lease == api.NodeLive {
			sum := sha256.Sum256([]byte(imageID + n.Name))
			rank[n.Name] = sum[:]
			names = append(names, n.Name)
		}
	}
	slices.SortFunc(names, func(a, b string) int { return bytes.Compare(rank[a], rank[b]) })
	return names[:min(len(names), Copies)]
}
