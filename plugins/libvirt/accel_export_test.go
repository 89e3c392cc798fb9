package libvirt

import "context"

// OfferKVM pretends that the CPU and libvirt offer KVM, unless offer returns an error.
func (h *Hypervisor) OfferKVM(offer func() error) {
	h.offerKVM = func() (*acceleration, error) {
		return &acceleration{name: AccelKVM, virtType: "kvm", emulator: "/usr/bin/qemu-system-x86_64", arch: "x86_64"}, offer()
	}
}

// DomainType returns the type of domain that a start would define.
func (h *Hypervisor) DomainType(ctx context.Context) (string, error) {
	c, err := h.connect(context.WithoutCancel(ctx))
	if err != nil {
		return "", err
	}
	a, err := h.acceleration(ctx, c)
	if err != nil {
		return "", err
	}
	return a.virtType, nil
}
