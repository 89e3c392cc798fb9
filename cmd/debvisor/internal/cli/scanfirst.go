package cli

import (
	"context"
	"errors"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
)

// scanningFirst repeats a plan that a compliance rule refuses for an unscanned image, after it has imported and scanned that
// image. plan also returns the objects that it would create.
func (a *app) scanningFirst(ctx context.Context, c *client.Client, plan func() ([]spec.Object, error)) error {
	var scanned []string
	for {
		desired, err := plan()
		refusal, ok := errors.AsType[*api.Error](err)
		if !ok || refusal.Field != api.FieldImageScan || slices.Contains(scanned, refusal.Key) {
			return err
		}
		scanned = append(scanned, refusal.Key)
		tenant, name := api.SplitKey(refusal.Key)
		if shared, err := usableImage(ctx, c, a.tenantName(), name); err == nil && shared.Tenant == tenant {
			tenant = a.tenantName()
		}
		if err := a.importToScan(ctx, c, tenant, name, desired); err != nil {
			return &scanImportError{err}
		}
		a.scanImage(ctx, c, tenant, name)
	}
}

// scanImportError is a failed import, as opposed to a refused plan.
type scanImportError struct{ error }

func (e *scanImportError) Unwrap() error { return e.error }

func (a *app) importToScan(ctx context.Context, c *client.Client, tenant, name string, desired []spec.Object) error {
	have, err := usableImage(ctx, c, tenant, name)
	if err == nil && have.Tenant == tenant {
		return a.awaitImageDownload(ctx, c, tenant, name, false)
	}
	if api.CodeOf(err) != api.CodeNotFound {
		return err
	}
	for _, o := range desired {
		image, ok := o.Value.(*api.Image)
		if !ok || o.Key != api.Key(tenant, name) || image.URL == "" {
			continue
		}
		a.notef("importing image %s first, because a compliance rule needs its score", clean(name))
		if _, err := client.Resource[api.Image](c, api.KindImage).Put(ctx, image); err != nil {
			return err
		}
		return a.awaitImageDownload(ctx, c, tenant, name, true)
	}
	if _, builtin := catalog.Find(name); builtin {
		return a.downloadFromCatalog(ctx, c, tenant, name)
	}
	return nil
}

// awaitImageDownload follows the download of an image. If this command has started it and it fails, the empty image is deleted
// again, so that its name is free for a retry or a file.
func (a *app) awaitImageDownload(ctx context.Context, c *client.Client, tenant, name string, started bool) error {
	images := client.Resource[api.Image](c, api.KindImage)
	image, _, err := images.Get(ctx, tenant, name, client.ReadOptions{})
	if err != nil {
		return err
	}
	task, err := lastDownload(ctx, c, image)
	if err != nil || task == nil || task.Ended() && !started {
		return err
	}
	err = a.followDownload(ctx, c, image, task)
	if failure, ok := errors.AsType[*downloadError](err); ok && started && task.Created == image.Created {
		failure.deleted = images.Delete(ctx, tenant, name, image.Modified) == nil
	}
	return err
}

// scanImage only warns of a failure. The score then stays unknown, and the rules decide what that means.
func (a *app) scanImage(ctx context.Context, c *client.Client, tenant, name string) {
	p := a.progress()
	p.step("scanning image %s", name)
	_, err := c.ScanVulnerabilities(ctx, api.KindImage, tenant, name)
	p.end()
	if err != nil {
		a.notef("%scannot scan image %s: %s", api.PlanWarning, clean(name), clean(err.Error()))
	}
}
