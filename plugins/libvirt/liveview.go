package libvirt

import (
	"cmp"
	"context"
	"errors"
	"io"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/nbd"
)

// QEMU's view of a captured disk has two faults:
//   - It does not look into a backing file, and so reports each hole of an overlay as possible data.
//   - In QEMU 7.2, a request that begins in saved clusters and ends in unsaved ones is answered from the present disk. Data that
//     the guest has discarded since the capture then reads as zeros.

const (
	soundViewsSince   = 10       // the first major version of QEMU that is known not to have the second fault
	savedClusterBytes = 64 << 10 // the filter saves whole clusters of the scratch file
	clusterReadsMax   = 32       // that one ReadAt has in flight
)

// allocatedInLayers lists where the captured disk may have data. It must ask the present disk first: whatever the guest has
// removed by then is in the scratch file. In the other order, data that is removed in between would be in neither answer.
func (v *diskView) allocatedInLayers(ctx context.Context, within plugins.Range) (ranges []plugins.Range, _ error) {
	present, err := v.present.Allocated(ctx, within)
	if err != nil {
		return nil, err
	}
	saved, err := v.scratch.Allocated(ctx, within)
	if err != nil {
		return nil, err
	}
	// Only the view reports that a block could not be saved.
	if _, err := v.Client.Allocated(ctx, plugins.Range{Length: sectorBytes}); err != nil {
		return nil, err
	}
	both := slices.Concat(present, saved)
	slices.SortFunc(both, func(a, b plugins.Range) int { return cmp.Compare(a.Offset, b.Offset) })
	for _, r := range both {
		ranges = nbd.AppendRange(ranges, r)
	}
	return ranges, nil
}

// readClusters is ReadAt with one request for each cluster, which is either saved or not.
func (v *diskView) readClusters(p []byte, offset int64) (int, error) {
	if offset < 0 || offset >= v.Size() {
		return v.Client.ReadAt(p, offset) // which reports it
	}
	length := min(int64(len(p)), v.Size()-offset)
	var reads errgroup.Group
	reads.SetLimit(clusterReadsMax)
	for done := int64(0); done < length; {
		at := offset + done
		part := p[done:min(length, done+savedClusterBytes-at%savedClusterBytes)]
		reads.Go(func() error {
			_, err := v.Client.ReadAt(part, at)
			return err
		})
		done += int64(len(part))
	}
	if err := reads.Wait(); err != nil {
		return 0, err
	}
	if length < int64(len(p)) {
		return int(length), io.EOF
	}
	return len(p), nil
}

// disconnect closes the connections to a guest's QEMU.
func (v *diskView) disconnect() (err error) {
	for _, client := range []*nbd.Client{v.present, v.scratch, v.bitmapClient, v.Client} {
		if client != nil {
			err = errors.Join(err, client.Close())
		}
	}
	return err
}
