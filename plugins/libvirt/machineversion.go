package libvirt

import (
	"cmp"
	"context"
	"encoding/xml"
	"fmt"
	"slices"
	"strings"

	"github.com/digitalocean/go-libvirt"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/service/vm/lib/machinetype"
	"github.com/debvisor/debvisor/plugins"
)

// machineTypes lists the machine types of an architecture, in order. libvirt notices an upgrade of QEMU without a restart.
func machineTypes(ctx context.Context, c *conn, arch string) ([]string, error) {
	var text string
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		text, err = l.ConnectGetCapabilities()
		return err
	})
	if err != nil {
		return nil, err
	}
	var capabilities struct {
		Architectures []struct {
			Name     string   `xml:"name,attr"`
			Machines []string `xml:"machine"`
		} `xml:"guest>arch"`
	}
	if err := xml.Unmarshal([]byte(text), &capabilities); err != nil {
		return nil, fmt.Errorf("read libvirt's capabilities: %w", err)
	}
	var types []string
	for _, a := range capabilities.Architectures {
		if a.Name == arch {
			types = append(types, a.Machines...)
		}
	}
	slices.Sort(types)
	return types[:min(len(types), api.MachineTypesMax)], nil
}

// versionedMachine returns QEMU's machine type for a spec that asks for a version, and else "".
func versionedMachine(ctx context.Context, c *conn, arch string, spec plugins.DomainSpec) (string, error) {
	wanted := cmp.Or(spec.MachineVersion, spec.KeptMachineVersion, spec.SharedMachineVersion)
	if wanted == "" {
		return "", nil
	}
	types, err := machineTypes(ctx, c, arch)
	if err != nil {
		return "", err
	}
	if version := machinetype.Closest(types, spec.Machine, wanted); version != "" {
		return machinetype.Name(spec.Machine, version), nil
	}
	return "", nil
}

// probeMigration adds what Admit would check, so that placement knows it beforehand.
func (h *Hypervisor) probeMigration(ctx context.Context, c *conn, p plugins.Probe) (plugins.Probe, error) {
	var err error
	p.MachineTypes, err = machineTypes(ctx, c, p.Info.Architecture)
	if err != nil {
		return plugins.Probe{}, err
	}
	err = h.admitSockets(ctx, c)
	if api.CodeOf(err) == api.CodeConflict {
		p.MigrationBlocker = err.Error()
		return p, nil
	}
	return p, err
}

func (d *domainXML) isQ35() bool { return strings.Contains(d.OS.Type.Machine, api.MachineQ35) }

func (d *domainXML) machineFamily() string {
	if d.isQ35() {
		return api.MachineQ35
	}
	return api.MachineI440FX
}

// machineVersion is empty for a machine type that is not one of QEMU's numbered ones.
func (d *domainXML) machineVersion() string {
	var major, minor uint8
	if _, err := fmt.Sscanf(d.OS.Type.Machine, "pc-"+d.machineFamily()+"-%d.%d", &major, &minor); err != nil {
		return ""
	}
	return fmt.Sprintf("%d.%d", major, minor)
}
