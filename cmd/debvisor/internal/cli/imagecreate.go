package cli

import (
	"cmp"
	"context"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/phrase"
)

// imageSource is where a new image comes from: one of these.
type imageSource struct {
	file   string
	url    string
	fromVM string
	disk   string
	moment string // a snapshot of that VM
	size   string
	wait   waiting
	image  api.Image

	checksum, sha256 string // as typed
	catalog          string // name in the catalog, if no source was given
}

func createImageCommand(a *app) *cobra.Command {
	var s imageSource
	cmd := createCommand(a, &creation[api.Image, *api.Image]{
		kind: api.KindImage,
		example: `  debvisor image create debian-13 --shared
  debvisor image create debian --file debian-12-genericcloud-amd64.qcow2
  debvisor image create appliance --file appliance.vmdk.gz
  debvisor image create debian --url https://example.com/x.raw.xz --checksum SUM
  debvisor image create debian --url https://example.com/x.qcow2 \
    --checksum https://example.com/SHA512SUMS
  debvisor image create golden --from-vm web --disk root
  debvisor image create kernel --file vmlinuz --format raw`,
		flags: func(cmd *cobra.Command) {
			s.flags(cmd)
			_ = cmd.RegisterFlagCompletionFunc("from-vm", a.completeNames(vms()))
		},
		build: func(ctx context.Context, cmd *cobra.Command, c *client.Client) (*api.Image, error) {
			return s.build(ctx, a, cmd, c)
		},
		then: func(ctx context.Context, c *client.Client, made *api.Image) (any, error) {
			if s.catalog != "" && s.wait.wait {
				waiting, cancel := context.WithTimeout(ctx, s.wait.timeout)
				defer cancel()
				if err := a.awaitNewCatalogImage(waiting, c, made); err != nil {
					return nil, err
				}
			}
			if made.URL != "" {
				return made, s.fetched(ctx, a, c, made)
			}
			return made, a.uploadImage(ctx, made, func() (io.ReadSeekCloser, error) { return os.Open(s.file) })
		},
	})
	create := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if s.fromVM != "" {
			return s.template(cmd, a, args[0])
		}
		if s.file == "" && s.url == "" {
			s.catalog = catalog.Canonical(args[0])
			if _, listed := catalog.Find(s.catalog); !listed {
				return usage(cmd, "one of --file, --url and --from-vm is required, because %q is not in the image catalog%s",
					args[0], phrase.DidYouMean(args[0], catalogNames()))
			}
			args = []string{s.catalog}
		}
		return create(cmd, args)
	}
	cmd.ValidArgsFunction = cobra.FixedCompletions(catalogNames(), cobra.ShellCompDirectiveNoFileComp)
	return cmd
}

func (s *imageSource) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&s.file, "file", "", "file to upload")
	f.StringVar(&s.url, "url", "", "HTTPS URL for a node to download the image from")
	f.StringVar(&s.fromVM, "from-vm", "", "VM to create the image from")
	momentFlag(cmd, &s.moment)
	f.StringVar(&s.disk, "disk", "", "disk of --from-vm to copy (default: the first disk)")
	f.StringVar(&s.checksum, "checksum", "", "SHA-256 or SHA-512 of the file as published, or the URL or path of a checksum file")
	f.StringVar(&s.sha256, "sha256", "", "SHA-256 of the file as published")
	f.StringVar(&s.size, "size", "", "size of the file, e.g. 2GiB, if the server does not report it")
	f.StringVar(&s.image.Format, "format", "", "qcow2, or raw to store the file unchanged (default: detect, unpack and convert)")
	f.StringVar(&s.image.Description, "description", "", "description of the image")
	s.wait.flags(cmd)
	s.wait.timeout = uploadTimeout
	f.BoolVar(&s.image.Shared, "shared", false, "let every tenant use the image (cluster admins only)")
	cmd.MarkFlagsMutuallyExclusive("shared", "from-vm")
	cmd.MarkFlagsMutuallyExclusive("file", "url", "from-vm")
	cmd.MarkFlagsMutuallyExclusive("checksum", "sha256")
	cmd.MarkFlagsMutuallyExclusive("checksum", "from-vm")
	_ = cmd.MarkFlagFilename("file")
}

// build is the catalogue entry of a file or a URL.
func (s *imageSource) build(ctx context.Context, a *app, cmd *cobra.Command, c *client.Client) (*api.Image, error) {
	if s.disk != "" {
		return nil, usage(cmd, "--disk requires --from-vm")
	}
	if s.catalog != "" {
		return s.fromCatalog(ctx, a, cmd, c)
	}
	if d, _ := api.ParseDigest(s.sha256); s.sha256 != "" && d.Algorithm != api.DigestSHA256 {
		return nil, api.Invalid("sha256", "invalid value %q", s.sha256).Allow("64 hexadecimal digits").
			Do("use --checksum for SHA-512 or a checksum file")
	}
	if s.url == "" {
		want, err := s.digests(ctx, filepath.Base(s.file))
		if err != nil {
			return nil, err
		}
		return &s.image, s.describeFile(a, want)
	}
	if s.checksum == "" && s.sha256 == "" {
		return nil, usage(cmd, "--url requires --checksum or --sha256, with the checksum published for the file")
	}
	s.image.URL = s.url
	if err := s.describeURL(ctx, c); err != nil {
		return nil, err
	}
	if s.size != "" {
		n, err := api.ParseSize(s.size)
		if err != nil {
			return nil, api.AsError(err).At("size")
		}
		s.image.SizeBytes = n
	}
	s.image.Normalize()
	return &s.image, nil
}

func (s *imageSource) fromCatalog(ctx context.Context, a *app, cmd *cobra.Command, c *client.Client) (*api.Image, error) {
	if cmp.Or(s.checksum, s.sha256, s.size, s.image.Format) != "" {
		return nil, usage(cmd, "--checksum, --sha256, --size and --format require --file or --url")
	}
	image, err := catalogImage(ctx, c, a.tenantName(), s.catalog)
	if err == nil {
		image.Shared, image.Description = s.image.Shared, cmp.Or(s.image.Description, image.Description)
	}
	return image, err
}

// fetched waits until a node has fetched the image, and updates image with what the import recorded.
func (s *imageSource) fetched(ctx context.Context, a *app, c *client.Client, image *api.Image) error {
	last, err := lastDownload(ctx, c, image)
	if err != nil {
		return err
	}
	if last == nil {
		return api.Errorf(api.CodeInternal, "no download was started").On(api.KindImage, image.Name).
			Do("run: debvisor image fetch %s", image.Name)
	}
	if err := s.finish(ctx, a, c, last, "fetched"); err != nil || !a.structured() {
		return err
	}
	imported, _, err := client.Resource[api.Image](c, api.KindImage).Get(ctx, image.Tenant, image.Name, client.ReadOptions{})
	if err == nil {
		*image = *imported
	}
	return err
}

// finish waits for the task, unless it should not.
func (s *imageSource) finish(ctx context.Context, a *app, c *client.Client, task *api.Task, done string) error {
	if !s.wait.wait {
		a.notef("see its progress: debvisor task wait %s", task.Name)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, s.wait.timeout)
	defer cancel()
	if _, err := a.waitTask(ctx, c, task.Name); err != nil {
		return err
	}
	if !a.structured() {
		a.notef("image %s", done)
	}
	return nil
}

// template makes the image of a disk of a VM.
func (s *imageSource) template(cmd *cobra.Command, a *app, name string) error {
	c, err := a.client()
	if err != nil {
		return err
	}
	labels, _ := cmd.Flags().GetStringSlice("label") // both flags are there
	args := api.TemplateArgs{Image: name, Disk: s.disk, Description: s.image.Description}
	if args.Labels, err = parseLabels(cmd, labels); err != nil {
		return err
	}
	var ch change
	ch.plan, _ = cmd.Flags().GetBool("plan")
	ch.requestID, _ = cmd.Flags().GetString("request-id")
	ctx := cmd.Context()
	vm, _, err := client.Resource[api.VM](c, api.KindVM).Get(ctx, a.tenantName(), s.fromVM, client.ReadOptions{})
	if err != nil {
		return err
	}
	if needsMoment(vm, s.moment) && ch.plan {
		args.Snapshot = copyName()
		return a.planMoment(ctx, c, vm, func(o ...client.Option) error {
			_, err := c.TemplateVM(ctx, vm.Tenant, vm.Name, args, o...)
			return err
		})
	}
	if needsMoment(vm, s.moment) && !s.wait.wait {
		return usage(cmd, "creating an image from a running VM without waiting requires --snapshot")
	}
	at, err := a.takeMoment(ctx, c, vm, s.moment)
	if err != nil {
		return err
	}
	defer at.drop(ctx, a, c)
	args.Snapshot = at.snapshot
	var task *api.Task
	planned, err := ch.do(a, func(o ...client.Option) (err error) {
		task, err = c.TemplateVM(cmd.Context(), a.tenantName(), s.fromVM, args, o...)
		return err
	})
	if err != nil || planned {
		return err
	}
	if err := s.finish(cmd.Context(), a, c, task, "created from vm "+s.fromVM); err != nil || !s.wait.wait || !a.structured() {
		return err
	}
	image, err := getImage(cmd.Context(), c, a.tenantName(), name, client.ReadOptions{})
	if err != nil {
		return err
	}
	return a.emit(image)
}

func fetchImageCommand(a *app) *cobra.Command {
	var ch change
	var s imageSource
	var node string
	cmd := &cobra.Command{
		Use: "fetch NAME", Short: "Retry the download of an image from its URL",
		Example: "  debvisor image fetch debian --node node2",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(images()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			var task *api.Task
			planned, err := ch.do(a, func(o ...client.Option) (err error) {
				task, err = c.FetchImage(ctx, a.tenantName(), args[0], node, o...)
				return err
			})
			if err != nil || planned {
				return err
			}
			return s.finish(ctx, a, c, task, clean(args[0])+" downloaded")
		}),
	}
	ch.flags(cmd)
	s.wait.flags(cmd)
	s.wait.timeout = uploadTimeout
	cmd.Flags().StringVar(&node, "node", "", "node that downloads the image (default: chosen automatically)")
	_ = cmd.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
	return cmd
}
