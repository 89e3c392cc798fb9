package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/vuln/lib/vuln"
)

const uploadTimeout = 12 * time.Hour

// imageRow is an image and the nodes that have its bytes.
type imageRow struct {
	api.Image
	Nodes     []string `json:"nodes"`
	FileBytes int64    `json:"file_bytes,omitzero"`        // as the nodes found it
	Down      []string `json:"unreachable_nodes,omitzero"` // those of Nodes that are not live
	borrowed  bool     // another tenant shares it
}

func dashSize(n int64) string {
	if n == 0 {
		return dash("")
	}
	return api.FormatSize(n)
}

func images() *noun[imageRow] {
	kind, _ := api.LookupKind(api.KindImage)
	n := &noun[imageRow]{kind: kind, word: kind.Name, many: "images", watches: []string{api.KindImage, api.KindReplica}}
	n.head = func(row *imageRow) *api.Meta { return &row.Meta }
	n.list = listUsableImages
	n.get = getUsableImage
	n.internal = func(row imageRow) bool { return vuln.IsFeedImage(&row.Image) }
	n.remove = func(ctx context.Context, c *client.Client, tenant, name string, o ...client.Option) error {
		return client.Resource[api.Image](c, api.KindImage).Delete(ctx, tenant, name, 0, o...)
	}
	n.columns = slices.Concat([]column[imageRow]{nameColumn(n.head),
		{title: "FORMAT", value: func(_ *app, i *imageRow) string { return dash(i.Format) }},
		{title: "SIZE", keep: true, value: func(_ *app, i *imageRow) string { return dashSize(cmp.Or(i.SizeBytes, i.FileBytes)) }},
		{title: "NODES", value: func(_ *app, i *imageRow) string {
			switch {
			case i.borrowed:
				return "shared by " + i.Tenant
			case len(i.Nodes) == 0 && i.URL != "":
				return "none yet (see: debvisor task list)"
			case len(i.Nodes) == 0:
				return "none (upload needed)"
			}
			names := slices.Clone(i.Nodes)
			for at, node := range names {
				if slices.Contains(i.Down, node) {
					names[at] += " (unreachable)"
				}
			}
			return joinNames(names)
		}},
		{title: "SHA256", value: func(_ *app, i *imageRow) string { return dash(i.SHA256) }},
		{title: "SHARED", wide: true, value: func(_ *app, i *imageRow) string { return yesNo(i.Shared) }},
		{title: "CHECKSUM", wide: true, value: func(_ *app, i *imageRow) string { return dash(i.Checksum) }},
		{title: "DESCRIPTION", wide: true, value: func(_ *app, i *imageRow) string { return dash(i.Description) }},
	}, metaColumns(n.head))
	return n
}

func joinNames(names []string) string {
	out := ""
	for i, n := range names {
		if i > 0 {
			out += ","
		}
		out += n
	}
	return out
}

func listImages(ctx context.Context, c *client.Client, o client.ListOptions) (*client.List[imageRow], error) {
	list, err := client.Resource[api.Image](c, api.KindImage).All(ctx, o)
	if err != nil {
		return nil, err
	}
	where, err := imageNodes(ctx, c, client.ReadOptions{At: o.At, Stale: o.Stale})
	if err != nil {
		return nil, err
	}
	out := &client.List[imageRow]{Index: list.Index}
	for _, i := range list.Items {
		out.Items = append(out.Items, *where[i.ID].row(&i))
	}
	return out, nil
}

func getImage(ctx context.Context, c *client.Client, tenant, name string, o client.ReadOptions) (*imageRow, error) {
	image, _, err := client.Resource[api.Image](c, api.KindImage).Get(ctx, tenant, name, o)
	if err != nil {
		return nil, err
	}
	where, err := imageNodes(ctx, c, o)
	if err != nil {
		return nil, err
	}
	return where[image.ID].row(image), nil
}

func isHiddenFromCaller(err error) bool {
	return api.CodeOf(err) == api.CodeForbidden || api.CodeOf(err) == api.CodeNotFound
}

// stored is which nodes hold an image, and how long its file is.
type stored struct {
	nodes     []string
	down      []string
	fileBytes int64
}

func (s stored) row(image *api.Image) *imageRow {
	return &imageRow{Image: *image, Nodes: items(s.nodes), Down: s.down, FileBytes: s.fileBytes}
}

// imageNodes tells which nodes hold which image, by its ID.
func imageNodes(ctx context.Context, c *client.Client, o client.ReadOptions) (map[string]stored, error) {
	replicas, err := client.Resource[api.Replica](c, api.KindReplica).All(ctx, client.ListOptions{ReadOptions: o})
	if err != nil {
		return nil, err
	}
	down := map[string]bool{}
	nodes, err := client.Resource[api.Node](c, api.KindNode).All(ctx, client.ListOptions{ReadOptions: o})
	if err != nil && !isHiddenFromCaller(err) {
		return nil, err
	}
	if err == nil {
		for _, n := range nodes.Items {
			down[n.Name] = n.Lease != api.NodeLive
		}
	}
	where := map[string]stored{}
	for _, r := range replicas.Items {
		if r.Kind == api.KindImage && r.State == api.ReplicaReady && !slices.Contains(where[r.OfID].nodes, r.Node) {
			s := where[r.OfID]
			s.nodes = append(s.nodes, r.Node)
			s.fileBytes = max(s.fileBytes, r.FileBytes)
			if down[r.Node] {
				s.down = append(s.down, r.Node)
			}
			where[r.OfID] = s
		}
	}
	return where, nil
}

func imageCommand(a *app) *cobra.Command {
	n := images()
	cmd := n.command(a, createImageCommand(a), uploadImageCommand(a), fetchImageCommand(a), exportImageCommand(a), n.deleteCommand(a, ""))
	cmd.AddCommand(imageCatalogCommand(a), shareImageCommand(a, true), shareImageCommand(a, false))
	cmd.Short = "Manage disk images and ISOs"
	return cmd
}

func uploadImageCommand(a *app) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "upload NAME", Short: "Upload the file of an existing image",
		Long: "Uploads the file of an image that is already declared, e.g. after you\napplied an HCL file that declares it, " +
			"or when no node has a copy any more.",
		Example: "  debvisor image upload debian --file debian-12-genericcloud-amd64.qcow2",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(images()),
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := a.clientWith(uploadTimeout)
			if err != nil {
				return err
			}
			image, _, err := client.Resource[api.Image](c, api.KindImage).Get(cmd.Context(), a.tenantName(), args[0], client.ReadOptions{})
			if err != nil {
				return err
			}
			if err := a.sendImage(cmd.Context(), c, image, func() (io.ReadSeekCloser, error) { return os.Open(file) }); err != nil {
				return err
			}
			return a.result(image, "image %s uploaded", clean(image.Name))
		},
	}
	cmd.Flags().StringVar(&file, "file", "", "file to upload")
	_ = cmd.MarkFlagRequired("file")
	return cmd
}

// meter reports how much was read.
type meter struct {
	r      io.Reader
	done   int64
	report func(int64)
}

// Read implements io.Reader.
func (m *meter) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	m.done += int64(n)
	m.report(m.done)
	return n, err
}

// uploadImage sends the bytes of an image that is in the catalogue. If the file
// is wrong, the entry without bytes is taken back; an upload that broke off
// goes on with: debvisor image upload.
func (a *app) uploadImage(ctx context.Context, image *api.Image, open func() (io.ReadSeekCloser, error)) error {
	c, err := a.clientWith(uploadTimeout)
	if err != nil {
		return err
	}
	err = a.sendImage(ctx, c, image, open)
	switch api.CodeOf(err) {
	case "":
		return nil
	case api.CodeUnavailable, api.CodeUnknown, api.CodeNoLeader:
		return fmt.Errorf("upload: %w; resume with: debvisor image upload %s --file FILE", err, image.Name)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	if undo := client.Resource[api.Image](c, api.KindImage).Delete(ctx, image.Tenant, image.Name, image.Modified); undo != nil {
		return fmt.Errorf("upload: %w (the empty image could not be deleted: %w)", err, undo)
	}
	return fmt.Errorf("upload: %w", err)
}

// sendImage uploads the file, and updates image with what the import recorded.
func (a *app) sendImage(ctx context.Context, c *client.Client, image *api.Image, open func() (io.ReadSeekCloser, error)) error {
	file, err := open()
	if err != nil {
		return fmt.Errorf("open image: %w", err)
	}
	defer func() { _ = file.Close() }() // it was only read
	size, err := file.Seek(0, io.SeekEnd)
	if err != nil {
		return fmt.Errorf("read image: %w", err)
	}
	p := a.progress()
	defer p.end()
	stored, err := c.UploadImage(ctx, image.Tenant, image.Name, size, file, func(sent int64) { p.bytes("upload", sent, size) })
	if err == nil {
		*image = *stored
	}
	return err
}
