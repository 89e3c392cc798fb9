package input

import (
	"cmp"

	"github.com/debvisor/debvisor/api"
)

// Context is what the omitted values of an object follow from.
type Context struct {
	Before   api.Object // the object that is replaced; nil: it is new
	Version7 bool       // that cluster version is active
	// Network and Image find an object of the same tenant, or a shared image; nil: there is none.
	Network func(name string) *api.Network
	Image   func(name string) *api.Image
}

// Complete is Normalize, and also fills in the values that depend on the cluster. The error is an *api.Error.
func Complete(o api.Object, c Context) error {
	if vm, ok := o.(*api.VM); ok {
		return completeVM(vm, c)
	}
	Normalize(o)
	Keep(o, c.Before)
	before, _ := c.Before.(*api.Network)
	if network, ok := o.(*api.Network); ok && c.Version7 && network.Local() && (before == nil || !before.Local()) {
		network.Span = cmp.Or(network.Span, api.SpanCluster)
	}
	return nil
}

// Keep fills in the omitted values that follow from the object that is replaced, which may be nil. Plans of files use it too, so
// that a file which omits them matches the stored object.
func Keep(o, before api.Object) {
	switch o := o.(type) {
	case *api.VM:
		was, _ := before.(*api.VM)
		o.KeepBootDisk(was)
	case *api.Network:
		if was, _ := before.(*api.Network); was != nil && o.Local() {
			o.Span = cmp.Or(o.Span, was.Span)
		}
	case *api.Forward:
		was, _ := before.(*api.Forward)
		o.KeepAllocated(was)
	case *api.Tenant:
		was, _ := before.(*api.Tenant)
		o.Suspension = cmp.Or(was, &api.Tenant{}).Suspension
	case *api.PriceBook:
		was, _ := before.(*api.PriceBook)
		o.CarryPrices(was)
	}
}

func completeVM(vm *api.VM, c Context) error {
	before, _ := c.Before.(*api.VM)
	Keep(vm, c.Before)
	if c.Version7 {
		vm.NoteDetachedBootDisk(before)
	}
	if before != nil {
		vm.ImageSettings = before.ImageSettings
	} else if disk := vm.BootDisk(); disk != nil && c.Image(disk.Image) != nil {
		vm.StartFrom(c.Image(disk.Image).Boot)
	}
	Normalize(vm)
	if err := useStaticAddresses(vm, before, c.Network); err != nil {
		return err
	}
	return nil
}
