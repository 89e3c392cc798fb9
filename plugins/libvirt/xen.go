package libvirt

import (
	"cmp"
	"context"
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"sync"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// xenSocket is where virtxend listens, on hosts that run libvirt's modular daemons instead of libvirtd.
const xenSocket = "/run/libvirt/virtxend-sock"

// SocketFor returns the default socket for a value of Config.Accel.
func SocketFor(accel string) string {
	if accel != AccelXen {
		return DefaultSocket
	}
	if !fileExists(xenSocket) {
		return DefaultSocket
	}
	return xenSocket
}

func (h *Hypervisor) isXen() bool { return h.config.Accel == AccelXen }

func dialXen(ctx context.Context, socket string, wrap func(net.Conn) net.Conn) (*conn, error) {
	c, err := dialWith(ctx, socket, libvirt.XenSystem, wrap)
	if e, ok := errors.AsType[*api.Error](err); ok {
		return nil, e.Do("check that the host has booted Xen, then: apt install libvirt-daemon-driver-xen; systemctl restart libvirtd")
	}
	if err != nil {
		return nil, err
	}
	c.patience = xenCallTimeout
	return c, nil
}

// xenState is what the adapter remembers only on Xen.
type xenState struct {
	starting  sync.Map // IDs of the guests that Start is creating
	copying   sync.Map // IDs of the guests that still run while Send copies them
	recording sync.Map // IDs of the guests whose PV console is being copied to their log
	cpu       xenCPUMeter
}

// hypervisor is api.HypervisorKVM or api.HypervisorXen.
func (h *Hypervisor) hypervisor() string {
	if h.isXen() {
		return api.HypervisorXen
	}
	return api.HypervisorKVM
}

// checkHypervisor refuses a spec that this node's hypervisor cannot run.
func (h *Hypervisor) checkHypervisor(spec plugins.DomainSpec) error {
	if wanted := cmp.Or(spec.Hypervisor, api.HypervisorKVM); wanted != h.hypervisor() {
		return wrongSpec(spec, "hypervisor", "the VM needs %s, but this node runs %s", wanted, h.hypervisor())
	}
	if h.isXen() {
		return checkXenSpec(spec)
	}
	return nil
}

// isDom0 reports whether a domain is the host itself. libvirt does not list stub domains.
func (h *Hypervisor) isDom0(domain libvirt.Domain) bool {
	return h.isXen() && (domain.ID == 0 || domain.UUID == libvirt.UUID{})
}

// xenCapabilities asks which guests Xen can run on this host.
func xenCapabilities(ctx context.Context, c *conn) (*acceleration, error) {
	var text string
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		text, err = l.ConnectGetCapabilities()
		return err
	})
	if err != nil {
		return nil, err
	}
	var caps struct {
		Arch    string   `xml:"host>cpu>arch"`
		Model   string   `xml:"host>cpu>model"`
		OSTypes []string `xml:"guest>os_type"`
	}
	if err := xml.Unmarshal([]byte(text), &caps); err != nil {
		return nil, fmt.Errorf("read libvirt's capabilities: %w", err)
	}
	a := &acceleration{name: AccelXen, virtType: AccelXen, arch: caps.Arch, cpu: caps.Model}
	if !slices.Contains(caps.OSTypes, "hvm") {
		a.pvOnly = true
		a.reason = "only PV guests can run: hardware virtualization is missing or disabled"
	}
	return a, nil
}

// Xen's own memory is estimated, because the measured rest changes with every guest. Its frame table takes 1/128 of the
// machine, and the page tables of guests about as much.
const (
	xenBaseBytes     = 128 * api.MiB
	xenMemoryDivisor = 64
)

// probeXen completes a probe.
func (h *Hypervisor) probeXen(ctx context.Context, c *conn, p plugins.Probe) (plugins.Probe, error) {
	var dom0KiB uint64
	err := c.call(ctx, func(l *libvirt.Libvirt) error {
		dom0, err := l.DomainLookupByID(0)
		if err == nil {
			_, _, dom0KiB, _, _, err = l.DomainGetInfo(dom0)
		}
		return err
	})
	if err != nil {
		return plugins.Probe{}, err
	}
	// dom0's size varies by some pages while it maps the memory of guests.
	dom0 := (int64(dom0KiB)*api.KiB + xenBaseBytes/2) / xenBaseBytes * xenBaseBytes
	p.Capacity.ReservedBytes = min(p.Capacity.MemoryBytes, roundUp(dom0+xenBaseBytes+p.Capacity.MemoryBytes/xenMemoryDivisor, api.MiB))
	p.Info.UEFI = fileExists(filepath.Join(h.config.FirmwareDir, xenFirmware))
	p.Info.SecureBoot = false
	return p, nil
}
