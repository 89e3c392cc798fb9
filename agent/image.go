package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/service/image/lib/filesum"
	"github.com/debvisor/debvisor/plugins"
)

const (
	fetchesMax   = 4                // images that this node fetches at a time
	fetchSilence = 30 * time.Second // after which a peer that sends nothing is given up
)

// ImportImage stores an uploaded image in this node's pool "local", verified
// against its catalogue entry, and tells the cluster. r is what follows offset;
// with another offset than has arrived it is CodeConflict, but for 0, which
// begins anew. What has arrived when r fails is kept for a day. An image that is
// there already is only compared with r. It blocks until the bytes are durable; the error
// says what is wrong with the image, or that the cluster was not told yet.
func (a *Agent) ImportImage(ctx context.Context, image *api.Image, offset int64, r io.Reader) error {
	if a.config.Witness {
		return api.Errorf(api.CodeUnavailable, "a witness does not store images").Do("upload through another node")
	}
	stage, err := a.stageImage(ctx, image, fsm.DefaultPool)
	if err != nil {
		return fmt.Errorf("store image: %w", err)
	}
	var stored plugins.Stored
	if have := stage.Stored(); have != nil {
		stored = *have
		_ = stage.Close() // its lock would hold up new volumes for as long as the client sends
		err = compareUpload(image, offset, r)
	} else {
		defer func() { _ = stage.Close() }() // what has arrived stays
		stored, err = a.receiveImage(ctx, image, stage, offset, r)
	}
	if err != nil {
		return fmt.Errorf("store image: %w", err)
	}
	if err := a.reportImage(ctx, image, fsm.DefaultPool, stored); err != nil {
		a.queue.add(keyPools) // which reports it later
		return err
	}
	return nil
}

// compareUpload accepts the upload of a stored image only if it is known to be the same file, or its source.
func compareUpload(image *api.Image, offset int64, r io.Reader) error {
	key := api.Key(image.Tenant, image.Name)
	if offset != 0 {
		return api.Errorf(api.CodeConflict, "is already stored, so there is no upload to resume").On(api.KindImage, key).
			Do("send the whole file to compare it")
	}
	sums, err := filesum.Of(r)
	if err != nil {
		return err
	}
	same, err := sums.Compare(image)
	if same || err != nil {
		return err
	}
	return api.Invalid("file", "differs from the file that is already stored, and the checksum of that file's source was not recorded").
		On(api.KindImage, key).Do("keep the image, or create another one[[: %s]]", cmdline.New("image create NAME --file FILE"))
}

func (a *Agent) receiveImage(ctx context.Context, image *api.Image, stage plugins.Stage, offset int64, r io.Reader) (plugins.Stored, error) {
	key := api.Key(image.Tenant, image.Name)
	if offset == 0 {
		if err := stage.Reset(""); err != nil {
			return plugins.Stored{}, err
		}
	}
	if have := stage.Offset(); have != offset {
		return plugins.Stored{}, api.Errorf(api.CodeConflict, "the upload offset is %d bytes, not %d", have, offset).On(api.KindImage, key).
			Do("resume from that offset, or restart the upload")
	}
	for {
		if err := ctx.Err(); err != nil {
			return plugins.Stored{}, err
		}
		_, err := io.CopyN(stage, r, downloadPiece)
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return plugins.Stored{}, byName(err, image)
		}
	}
	if size := image.UploadSize(); stage.Offset() < size {
		return plugins.Stored{}, api.Invalid("size_bytes", "the file ended after %d of %d bytes", stage.Offset(), size).On(api.KindImage, key).
			Do("upload the complete file that matches the checksum")
	}
	stored, err := stage.Commit(ctx)
	return stored, byName(err, image)
}

// ArrivedImage tells how much of an image this node has, whole or in part.
func (a *Agent) ArrivedImage(ctx context.Context, image *api.Image) (int64, error) {
	if a.config.Witness {
		return 0, nil
	}
	_, spec, err := a.pool(a.view(), fsm.DefaultPool)
	if err != nil {
		return 0, err
	}
	stager := a.config.Stagers[fsm.Pools.Get(a.view(), fsm.DefaultPool).Driver]
	if stager == nil {
		return 0, nil
	}
	arrived, err := stager.StagedBytes(ctx, spec, image.ID)
	if image.UploadSize() == 0 && arrived == image.SizeBytes {
		return 0, err // the length of a converted file is no offset into its source
	}
	return arrived, err
}

// OpenImageAt is OpenImage, from offset on, with the length of the whole.
func (a *Agent) OpenImageAt(ctx context.Context, imageID string, offset int64) (io.ReadCloser, int64, error) {
	r, err := a.OpenImage(ctx, imageID)
	if err != nil {
		return nil, 0, err
	}
	file, ok := r.(io.ReadSeekCloser)
	if !ok {
		_ = r.Close()
		return nil, 0, api.Errorf(api.CodeUnavailable, "the pool of image %s cannot read from an offset", imageID)
	}
	size, err := file.Seek(0, io.SeekEnd)
	if err == nil && offset > size {
		err = api.Invalid("offset", "invalid value %d", offset).Allow("at most %d", size)
	}
	if err == nil {
		_, err = file.Seek(offset, io.SeekStart)
	}
	if err != nil {
		_ = r.Close()
		return nil, 0, fmt.Errorf("read image %s: %w", imageID, err)
	}
	return file, size, nil
}

// OpenImage reads an image that this node has, from whichever pool. It is
// CodeNotFound when there is none. The caller closes it.
func (a *Agent) OpenImage(ctx context.Context, imageID string) (io.ReadCloser, error) {
	view := a.view()
	var missing error = api.Errorf(api.CodeNotFound, "is not available on node %s", a.config.Name).On(api.KindImage, imageID)
	known := ""
	if r := fsm.Replicas.Get(view, api.ReplicaName(imageID, a.config.Name)); r != nil && r.State == api.ReplicaReady {
		known = r.Pool
	}
	// A broken pool may be slow to fail, so the likely pools come first. Its error counts only if it holds the image.
	pools := []string{known, fsm.DefaultPool}
	for p := range fsm.Pools.All(view) {
		pools = append(pools, p.Name)
	}
	for i, name := range pools {
		storage, spec, err := poolToRead(a, view, name)
		if err != nil || slices.Contains(pools[:i], name) {
			continue
		}
		r, err := storage.OpenImage(ctx, spec, imageID)
		if err == nil || ctx.Err() != nil {
			return r, err
		}
		if name == known && api.CodeOf(err) != api.CodeNotFound {
			missing = err
		}
	}
	return nil, missing
}

func imageSpec(image *api.Image) plugins.ImageSpec {
	return plugins.ImageSpec{ID: image.ID, Format: image.Format, SHA256: image.SHA256, SizeBytes: image.SizeBytes}
}

// reportImage tells the cluster that this node has a copy, unless it knows.
func (a *Agent) reportImage(ctx context.Context, image *api.Image, pool string, stored plugins.Stored) error {
	have := fsm.Replicas.Get(a.view(), api.ReplicaName(image.ID, a.config.Name))
	if have != nil && (have.State == api.ReplicaReady || have.Delete) {
		return nil
	}
	epoch := a.epoch()
	if epoch == 0 {
		return errUnregistered
	}
	_, err := a.propose(ctx, fsm.ReportReplica.Entry(fsm.ReplicaReport{
		Kind: api.KindImage, OfID: image.ID, Node: a.config.Name, Epoch: epoch, Pool: pool,
		State: api.ReplicaReady, SizeBytes: stored.SizeBytes, UsedBytes: stored.UsedBytes, FileBytes: stored.FileBytes,
	}))
	return err
}

// ensureImage brings the image into the pool, from this node's other pools or
// from a peer. Jobs that want the same one wait for the same import. Only a
// job calls it; it waits beside the workers.
func (a *Agent) ensureImage(ctx context.Context, image *api.Image, pool string) (plugins.Stored, error) {
	var stored plugins.Stored
	var err error
	a.apart(func() {
		var out any
		out, err, _ = a.imports.Do(pool+"/"+image.ID, func() (any, error) { return a.importImage(ctx, image, pool) })
		if err == nil {
			stored = out.(plugins.Stored)
		}
	})
	return stored, err
}

func (a *Agent) importImage(ctx context.Context, image *api.Image, pool string) (plugins.Stored, error) {
	storage, spec, err := a.imagePool(a.view(), pool, image.Tenant)
	if err != nil {
		return plugins.Stored{}, err
	}
	select {
	case a.fetches <- struct{}{}:
		defer func() { <-a.fetches }()
	case <-ctx.Done():
		return plugins.Stored{}, ctx.Err()
	}
	none := api.Errorf(api.CodeUnavailable, "no reachable node has a copy").On(api.KindImage, api.Key(image.Tenant, image.Name)).
		Do("upload the image, or start a node that has it")
	var failed error = none
	want := imageSpec(image)
	want.SizeBytes = cmp.Or(want.SizeBytes, a.fileBytes(image.ID))
	var sources []imageSource
	if image.Imported() { // before that, no node has a copy
		sources = a.imageSources(image.ID)
	}
	for _, source := range sources {
		lazy := &lazyReader{open: func() (io.ReadCloser, error) { return source.open(ctx) }}
		stored, err := storage.ImportImage(ctx, spec, want, lazy)
		lazy.close()
		if err == nil {
			return stored, a.imported(ctx, image, pool, stored, lazy.opened, source.name)
		}
		if ctx.Err() != nil {
			return plugins.Stored{}, ctx.Err()
		}
		if source.name != a.config.Name || api.CodeOf(err) != api.CodeNotFound {
			failed = fmt.Errorf("image from %s: %w", source.name, err)
		}
		a.log.Debug("cannot fetch image", "image", image.ID, "from", source.name, "error", err)
	}
	if failed != error(none) || image.URL == "" {
		return plugins.Stored{}, failed
	}
	if a.config.Stagers[a.driver(a.view(), pool)] != nil {
		return a.importFromURL(ctx, image, pool)
	}
	return a.importThrough(ctx, image, storage, spec)
}

// importThrough downloads an image into the pool of files, and takes it from
// there into one that keeps no files.
func (a *Agent) importThrough(ctx context.Context, image *api.Image, storage plugins.Storage, spec plugins.PoolSpec) (plugins.Stored, error) {
	file, err := a.importFromURL(ctx, image, fsm.DefaultPool)
	if err != nil {
		return file, err
	}
	for imported := range fsm.Images.By(a.view(), "id_of", image.ID) {
		image = imported
	}
	want := imageSpec(image)
	want.SizeBytes = cmp.Or(want.SizeBytes, file.FileBytes)
	lazy := &lazyReader{open: func() (io.ReadCloser, error) { return a.OpenImage(ctx, image.ID) }}
	defer lazy.close()
	return storage.ImportImage(ctx, spec, want, lazy)
}

// lastDownload is the newest task that downloads an image, or nil.
func lastDownload(view *fsm.View, imageKey string) (last *api.Task) {
	for t := range fsm.Tasks.By(view, "object", api.KindImage+"/"+imageKey) {
		if t.Verb == api.TaskFetch && (last == nil || t.Created > last.Created) {
			last = t
		}
	}
	return last
}

// awaitsDownload reports whether the image of a volume is being downloaded, or has arrived since the replica last failed.
func awaitsDownload(view *fsm.View, volume *api.Volume, r *api.Replica) bool {
	image := fsm.ImageFor(view, volume.Tenant, volume.Image)
	if image == nil || volume.Restored() {
		return false
	}
	last := lastDownload(view, api.Key(image.Tenant, image.Name))
	return last != nil && (!last.Ended() || last.State == api.TaskDone && last.Modified > r.Modified)
}

// importFromURL gets an image that no node has, unless a task is at it, or was
// in vain: whoever wants it tried again says so.
func (a *Agent) importFromURL(ctx context.Context, image *api.Image, pool string) (plugins.Stored, error) {
	key := api.Key(image.Tenant, image.Name)
	last := lastDownload(a.view(), key)
	switch {
	case last == nil || last.State == api.TaskDone: // and lost since
	case !last.Ended():
		return plugins.Stored{}, api.Errorf(api.CodeUnavailable, "is being downloaded by task %s", last.Name).On(api.KindImage, key)
	default:
		why := "was canceled"
		if last.Error != nil {
			why = last.Error.Error()
		}
		return plugins.Stored{}, api.Errorf(api.CodeUnavailable, "download failed: %s", why).On(api.KindImage, key).
			Do("[[run: %s|download it again]]; or import a copy under another name[[: %s]]", cmdline.New("image fetch %s", image.Name),
				cmdline.New("image create NAME --file FILE"))
	}
	if url, _ := a.changedSources.Load(image.ID); url == image.URL {
		return plugins.Stored{}, a.sourceChanged(image)
	}
	stored, err := a.download(ctx, image, pool)
	if image.Imported() && api.CodeOf(err) == api.CodeInvalid && api.AsError(err).Field != "url" { // the content was refused
		a.log.Warn("the URL of an image now serves a different file", "image", key, "error", err)
		a.changedSources.Store(image.ID, image.URL)
		return plugins.Stored{}, a.sourceChanged(image)
	}
	if err != nil {
		return stored, err
	}
	return stored, a.imported(ctx, image, pool, stored, false, "")
}

// sourceChanged is the error for an image that its URL no longer serves. It names the nodes that have a copy.
func (a *Agent) sourceChanged(image *api.Image) error {
	var holders []string
	for r := range fsm.Replicas.By(a.view(), "of_id", image.ID) {
		if r.State == api.ReplicaReady && !r.Delete && r.Node != a.config.Name {
			holders = append(holders, r.Node)
		}
	}
	next := "upload the original file"
	if len(holders) > 0 {
		next = "start a node that has it (" + strings.Join(holders, ", ") + ")"
	}
	return api.Errorf(api.CodeUnavailable, "no reachable node has a copy, and its URL now serves a different file").
		On(api.KindImage, api.Key(image.Tenant, image.Name)).Do("%s, or import the new file under another name", next)
}

func (a *Agent) imported(ctx context.Context, image *api.Image, pool string, stored plugins.Stored, fetched bool, from string) error {
	if fetched {
		a.log.Info("image fetched", "image", api.Key(image.Tenant, image.Name), "from", from, "pool", pool, "bytes", image.SizeBytes)
	}
	if err := a.reportImage(ctx, image, pool, stored); err != nil && ctx.Err() == nil {
		a.queue.add(keyPools) // which reports it later
	}
	return nil
}

// fileBytes is the length of an image's file as the nodes that have it found it: the
// catalogue need not know that of one from a URL. 0: no node has said it.
func (a *Agent) fileBytes(id string) int64 {
	for r := range fsm.Replicas.By(a.view(), "of_id", id) {
		if r.State == api.ReplicaReady && r.FileBytes > 0 {
			return r.FileBytes
		}
	}
	return 0
}

type imageSource struct {
	name string
	open func(ctx context.Context) (io.ReadCloser, error)
}

// imageSources lists where the image can be read: here first, then on live
// peers, beginning with a different one on each node.
func (a *Agent) imageSources(id string) []imageSource {
	view := a.view()
	var before, after []imageSource
	for r := range fsm.Replicas.By(view, "of_id", id) {
		peer := fsm.Nodes.Get(view, r.Node)
		if r.Node == a.config.Name || r.Delete || r.State != api.ReplicaReady || peer == nil || peer.Lease != api.NodeLive {
			continue
		}
		node := r.Node
		source := imageSource{name: node, open: func(ctx context.Context) (io.ReadCloser, error) { return a.config.Fetch(ctx, node, id) }}
		if node < a.config.Name {
			before = append(before, source)
		} else {
			after = append(after, source)
		}
	}
	here := imageSource{name: a.config.Name, open: func(ctx context.Context) (io.ReadCloser, error) { return a.OpenImage(ctx, id) }}
	return append(append([]imageSource{here}, after...), before...)
}

// lazyReader opens its source at the first Read, and gives it up when it is
// silent for long.
type lazyReader struct {
	open   func() (io.ReadCloser, error)
	opened bool
	source io.ReadCloser
	err    error
	once   sync.Once
}

// Read implements io.Reader.
func (l *lazyReader) Read(p []byte) (int, error) {
	if !l.opened {
		l.opened = true
		l.source, l.err = l.open()
	}
	if l.err != nil {
		return 0, l.err
	}
	silent := time.AfterFunc(fetchSilence, l.close)
	n, err := l.source.Read(p)
	if !silent.Stop() && err != nil && !errors.Is(err, io.EOF) {
		err = api.Errorf(api.CodeUnavailable, "the peer sent nothing for %v", fetchSilence)
	}
	return n, err
}

func (l *lazyReader) close() {
	if l.source != nil {
		l.once.Do(func() { _ = l.source.Close() }) // it was only read
	}
}
