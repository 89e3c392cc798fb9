package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
)

func imageCatalogCommand(a *app) *cobra.Command {
	return &cobra.Command{
		Use: "catalog", Short: "List the official cloud images that can be used by name",
		Long:    "Lists the built-in cloud images. The cluster downloads and verifies one when a\nVM or volume first names it.",
		Example: "  debvisor image catalog\n  debvisor vm create web --image debian-13 --ssh-key ~/.ssh/id_ed25519.pub",
		Args:    exactly(),
		RunE: a.with(func(ctx context.Context, c *client.Client, _ []string) error {
			entries, err := c.ImageCatalog(ctx, a.tenantName())
			if err != nil {
				return err
			}
			return showRows(a, "images", entries,
				keptColumn("NAME", func(e *catalog.Entry) string { return e.Name }),
				textColumn("TITLE", func(e *catalog.Entry) string { return e.Title }),
				textColumn("USER", func(e *catalog.Entry) string { return e.User }),
				textColumn("REQUIRES", func(e *catalog.Entry) string { return strings.TrimSpace(e.Firmware + " " + e.CPULevel) }),
				wideColumn("URL", func(e *catalog.Entry) string { return e.URL }))
		}),
	}
}

func catalogNames() (names []string) {
	for _, e := range catalog.All() {
		names = append(names, e.Name)
	}
	return names
}

// diskImages completes the images that a disk can be created from, including those of the catalog.
type diskImages struct{}

func (diskImages) names(ctx context.Context, c *client.Client, tenant func(api.Kind) string) ([]string, error) {
	names, err := images().names(ctx, c, tenant)
	return slices.Compact(slices.Sorted(slices.Values(append(names, catalogNames()...)))), err
}

// catalogImage declares a catalog image with the cluster's URLs for it.
func catalogImage(ctx context.Context, c *client.Client, tenant, name string) (*api.Image, error) {
	entries, err := c.ImageCatalog(ctx, tenant)
	if err != nil {
		return nil, err
	}
	at := slices.IndexFunc(entries, func(e catalog.Entry) bool { return e.Name == name })
	if at < 0 {
		return nil, api.Errorf(api.CodeNotFound, "is not in the cluster's catalog").On(api.KindImage, name).Do("see: debvisor image catalog")
	}
	return entries[at].Image(tenant), nil
}

// catalogEntry returns the catalog entry that an image name stands for in a tenant. It is zero if the name means another image.
func catalogEntry(ctx context.Context, c *client.Client, tenant, name string) (catalog.Entry, error) {
	entry, listed := catalog.Find(catalog.Canonical(name))
	if !listed {
		return entry, nil
	}
	image, err := usableImage(ctx, c, tenant, entry.Name)
	if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeForbidden {
		return entry, nil
	} else if err != nil {
		return entry, err
	}
	entry, _ = catalog.Of(image)
	return entry, nil
}

// lastDownload returns the newest download task of an image, or nil.
func lastDownload(ctx context.Context, c *client.Client, image *api.Image) (last *api.Task, err error) {
	tasks, err := client.Resource[api.Task](c, api.KindTask).All(ctx, client.ListOptions{})
	if err != nil {
		return nil, err
	}
	for i := range tasks.Items {
		t := &tasks.Items[i]
		if t.Verb == api.TaskFetch && t.Object == api.Key(image.Tenant, image.Name) && (last == nil || t.Created > last.Created) {
			last = t
		}
	}
	return last, nil
}

// downloadFromCatalog imports a catalog image that the tenant lacks, and waits for it. If that fails, it deletes the
// empty image again, so that the name is free for a retry or a file.
func (a *app) downloadFromCatalog(ctx context.Context, c *client.Client, tenant, name string) error {
	_, err := usableImage(ctx, c, tenant, name)
	if api.CodeOf(err) != api.CodeNotFound {
		return a.awaitCatalogImage(ctx, c, tenant, name, true)
	}
	image, err := catalogImage(ctx, c, tenant, name)
	if err == nil {
		image, err = client.Resource[api.Image](c, api.KindImage).Put(ctx, image)
	}
	if api.CodeOf(err) == api.CodeConflict { // another command was faster
		return a.awaitCatalogImage(ctx, c, tenant, name, false)
	} else if err != nil {
		return err
	}
	return a.awaitNewCatalogImage(ctx, c, image)
}

func (a *app) awaitNewCatalogImage(ctx context.Context, c *client.Client, image *api.Image) error {
	err := a.awaitCatalogImage(ctx, c, image.Tenant, image.Name, false)
	if failure, ok := errors.AsType[*downloadError](err); ok {
		failure.deleted = client.Resource[api.Image](c, api.KindImage).Delete(ctx, image.Tenant, image.Name, image.Modified) == nil
	}
	return err
}

// downloadError is a failed download from the catalog.
type downloadError struct {
	image   *api.Image
	cause   *api.Error
	deleted bool // the empty image
}

func (e *downloadError) Error() string {
	name, cause := "NAME", *e.cause
	if e.deleted {
		name = e.image.Name
	}
	return fmt.Sprintf("cannot download image %s: %v\nRun the command again to retry. Without internet access, set download_proxy or "+
		"image_mirror in agent.hcl, or download %s on another machine and import it:\n  debvisor image create %s --file FILE",
		e.image.Name, cause.On("", ""), e.image.URL, name)
}

// awaitCatalogImage shows the download of a tenant's catalog image until it ends or an attempt fails. With retry, it first restarts a
// failed download. It returns at once for any other image.
func (a *app) awaitCatalogImage(ctx context.Context, c *client.Client, tenant, name string, retry bool) error {
	if _, listed := catalog.Find(name); !listed {
		return nil
	}
	image, _, err := client.Resource[api.Image](c, api.KindImage).Get(ctx, tenant, name, client.ReadOptions{})
	if err != nil {
		return nil //nolint:nilerr // the image is shared or hidden; the VM's state tells what it waits for
	}
	if _, ok := catalog.Of(image); !ok || image.Imported() {
		return nil
	}
	task, err := lastDownload(ctx, c, image)
	if err == nil && (task == nil || task.Ended() && task.State != api.TaskDone && retry) {
		task, err = c.FetchImage(ctx, tenant, name, "")
	}
	if err != nil {
		return err
	}
	return a.followDownload(ctx, c, image, task)
}

func (a *app) followDownload(ctx context.Context, c *client.Client, image *api.Image, task *api.Task) error {
	p := a.progress()
	defer p.end()
	following, stop := context.WithCancel(ctx)
	defer stop()
	first, failed := *task, false
	_, err := c.WaitTask(following, task.Name, func(t *api.Task) {
		task = t
		// An attempt that had failed before this command began does not count, so running it again waits for the next one.
		earlier := first.Attempt == t.Attempt && first.State == api.TaskPending && first.Error != nil
		if failed = t.State == api.TaskPending && t.Error != nil && !earlier; failed {
			stop()
			return
		}
		p.step("downloading image %s: %s", image.Name, cmp.Or(t.Step, t.State))
	})
	switch {
	case failed || task.Ended() && task.State != api.TaskDone:
		return &downloadError{image: image, cause: cmp.Or(task.Error, api.Errorf(api.CodeConflict, "the download was canceled"))}
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		return api.Errorf(api.CodeUnavailable, "is still downloading").On(api.KindImage, image.Name).Do("run: debvisor task wait %s", task.Name)
	}
	return err
}

// awaitDownloads waits for the catalog images of the VMs in the files. An apply that changes nothing retries failed downloads.
func (f *applyFlags) awaitDownloads(cmd *cobra.Command, a *app, c *client.Client, p *proposal) error {
	timeout := uploadTimeout
	if cmd.Flags().Changed("timeout") {
		timeout = f.timeout
	}
	ctx, cancel := context.WithTimeout(cmd.Context(), timeout)
	defer cancel()
	seen := map[string]bool{}
	for _, o := range p.desired {
		vm, ok := o.Value.(*api.VM)
		if !ok || !f.wait {
			continue
		}
		for _, d := range vm.Disks {
			if key := api.Key(vm.Tenant, d.Image); !seen[key] {
				seen[key] = true
				if err := a.awaitCatalogImage(ctx, c, vm.Tenant, d.Image, len(p.apply.Operations) == 0); err != nil {
					return err
				}
			}
		}
	}
	return nil
}
