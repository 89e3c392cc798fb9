package fsm

import (
	"iter"

	"github.com/debvisor/debvisor/api"
)

// ImageFor returns the image that a name means in a tenant: the tenant's own, or else the shared one. It is nil if there is neither.
func ImageFor(r Reader, tenant, name string) *api.Image {
	if own := Images.Get(r, api.Key(tenant, name)); own != nil || name == "" {
		return own
	}
	return first(Images.By(r, "shared", name))
}

// SharedImages yields the images of other tenants that a tenant can use by name, in the order of their names.
func SharedImages(r Reader, tenant string) iter.Seq[*api.Image] {
	return func(yield func(*api.Image) bool) {
		for image := range Images.By(r, "shared_prefix", "") {
			if Images.Get(r, api.Key(tenant, image.Name)) == nil && !yield(image) {
				return
			}
		}
	}
}

func sharedName(i *api.Image) []string {
	if !i.Shared {
		return nil
	}
	return []string{i.Name}
}

// checkSharing refuses a change after which a name would mean another image, or none, to a VM or volume that uses it.
// before is nil for a new image, and after for a deleted one.
func checkSharing(tx *Tx, before, after *api.Image) *api.Error {
	was, is := before != nil && before.Shared, after != nil && after.Shared
	if was && !is {
		for tenant := range borrowers(tx, before) {
			if usesImage(tx, tenant, before.Name) {
				return api.Errorf(api.CodeConflict, "is used by a VM or volume of another tenant").
					Do("change or delete those VMs and volumes first; see: debvisor volume list -A")
			}
		}
	}
	if is && !was && first(Images.By(tx, "shared", after.Name)) != nil {
		return api.Errorf(api.CodeConflict, "another tenant already shares an image with this name").Do("use another name").At("shared")
	}
	if before == nil {
		return checkShadowing(tx, after.Tenant, after.Name)
	}
	return nil
}

// checkShadowing refuses a new image that would hide a shared image which its tenant uses.
func checkShadowing(r Reader, tenant, name string) *api.Error {
	if first(Images.By(r, "shared", name)) == nil || !usesImage(r, tenant, name) {
		return nil
	}
	return api.Errorf(api.CodeConflict, "a VM or volume of this tenant uses the shared image with this name").
		On(api.KindImage, api.Key(tenant, name)).Do("use another name")
}

// borrowers yields the other tenants in which the image's name means this image.
func borrowers(r Reader, image *api.Image) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !image.Shared {
			return
		}
		for t := range Tenants.All(r) {
			if Images.Get(r, api.Key(t.Name, image.Name)) == nil && !yield(t.Name) {
				return
			}
		}
	}
}

// usesImage reports whether a VM or volume of the tenant depends on the image that the name means there.
func usesImage(r Reader, tenant, name string) bool {
	key := api.Key(tenant, name)
	for v := range Volumes.By(r, "image", key) {
		if !v.Whole {
			return true
		}
	}
	return first(VMs.By(r, "image", key)) != nil
}

// checkBorrowedFormat refuses to import a qcow2 disk as an image that another tenant has in a drive or boots directly.
func checkBorrowedFormat(r Reader, image *api.Image, format string) *api.Error {
	if format == api.FormatRaw || image.Format != "" {
		return nil
	}
	for tenant := range borrowers(r, image) {
		if first(VMs.By(r, "image", api.Key(tenant, image.Name))) != nil {
			return api.Invalid("format", "the file is a %s disk, but a VM of another tenant uses the image as an ISO, kernel or initrd", format).
				On(api.KindImage, api.Key(image.Tenant, image.Name)).Do("change that VM, then import the image again")
		}
	}
	return nil
}
