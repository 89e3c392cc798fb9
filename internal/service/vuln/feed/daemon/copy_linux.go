package daemon

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/vm/lib/spareimage"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

const (
	copyTimeout   = 10 * time.Minute
	spareInterval = time.Minute
)

func currentImage(view *fsm.View) *api.Image {
	return fsm.Images.Get(view, api.Key(api.DefaultTenant, fsm.VulnFeedOf(view).Image))
}

// Open opens the cluster's feed, and may fetch it from a peer. It is CodeNotFound if there is none. The caller closes it.
func (d *Daemon) Open(ctx context.Context) (*vuln.Feed, error) {
	for {
		image := currentImage(d.view())
		if image == nil {
			return nil, api.Errorf(api.CodeNotFound, "the cluster has no vulnerability feed").
				Do("[[run: %s; or offline: %s|update the feed]]", cmdline.New("vuln feed update"), cmdline.New("vuln feed import FILE"))
		}
		feed, err := d.OpenFeedImage(ctx, image)
		if err == nil || fsm.VulnFeedOf(d.view()).Image == image.Name {
			return feed, err
		}
	}
}

// OpenFeedImage implements feed.Backend.
func (d *Daemon) OpenFeedImage(ctx context.Context, image *api.Image) (*vuln.Feed, error) {
	if !image.Imported() || image.SizeBytes > vuln.FeedBytesMax {
		return nil, api.Invalid("image", "%s is not a vulnerability feed", image.Name)
	}
	if err := d.copying.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	defer d.copying.Release(1)
	d.prune(image)
	if feed, err := d.openCopy(image); err == nil {
		return feed, nil
	}
	if err := d.fetch(ctx, image); err != nil {
		return nil, api.Errorf(api.CodeUnavailable, "node %s cannot fetch the vulnerability feed: %v", d.node.Name, err)
	}
	feed, err := d.openCopy(image)
	if err != nil {
		return nil, api.Invalid("image", "%s: %v", image.Name, err)
	}
	return feed, nil
}

// openCopy verifies the checksum each time, so a copy that is damaged or was interrupted is fetched again.
func (d *Daemon) openCopy(image *api.Image) (*vuln.Feed, error) {
	feed, err := vuln.Open(filepath.Join(d.dir, image.SHA256))
	if err != nil {
		return nil, err
	}
	if sum, err := feed.SHA256(); err != nil || sum != image.SHA256 {
		return nil, errors.Join(errors.New("the feed file does not match its checksum"), err, feed.Close())
	}
	return feed, nil
}

func (d *Daemon) fetch(ctx context.Context, image *api.Image) error {
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	content, _, err := d.images.OpenImage(ctx, image, 0)
	if err != nil {
		return err
	}
	defer func() { _ = content.Close() }() // it was only read
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	file, err := os.Create(filepath.Join(d.dir, image.SHA256))
	if err != nil {
		return err
	}
	_, err = io.CopyN(file, content, image.SizeBytes)
	return errors.Join(err, file.Close())
}

// prune removes older copies, which stay readable while they are open, and the downloads that a crash has left.
func (d *Daemon) prune(wanted *api.Image) {
	files, _ := os.ReadDir(d.dir) // it may not exist yet
	view := d.view()
	for _, file := range files {
		if file.Name() == wanted.SHA256 || file.Name() == fsm.VulnFeedOf(view).SHA256 || file.IsDir() && fsm.ActiveFeedUpdate(view) != nil {
			continue
		}
		if err := os.RemoveAll(filepath.Join(d.dir, file.Name())); err != nil {
			d.node.Logger.Warn("cannot remove an old vulnerability feed", "error", err)
		}
	}
}

// keepCopies stores the feed's image on several nodes, so that it survives the loss of the node that received it.
func (d *Daemon) keepCopies(ctx context.Context, _ agent.Node) error {
	for {
		view := d.view()
		var again <-chan time.Time
		if image := currentImage(view); image != nil {
			again = time.After(spareInterval)
			if err := d.keepCopy(ctx, view, image); err != nil && ctx.Err() == nil {
				d.node.Logger.Warn("cannot copy the vulnerability feed", "error", err)
			}
		}
		select {
		case <-ctx.Done():
			return nil
		case <-fsm.VulnFeeds.Watch(view):
		case <-again:
		}
	}
}

func (d *Daemon) keepCopy(ctx context.Context, view *fsm.View, image *api.Image) error {
	have := fsm.Replicas.Get(view, api.ReplicaName(image.ID, d.node.Name))
	if have != nil && have.State == api.ReplicaReady || !slices.Contains(holders(view, image), d.node.Name) {
		return nil
	}
	feed, err := d.OpenFeedImage(ctx, image)
	if err != nil {
		return err
	}
	err = d.node.Agent().ImportImage(ctx, image, 0, feed.Content())
	return errors.Join(err, feed.Close())
}

func holders(view *fsm.View, image *api.Image) []string {
	return spareimage.Holders(image.ID, slices.Collect(fsm.Nodes.All(view)))
}
