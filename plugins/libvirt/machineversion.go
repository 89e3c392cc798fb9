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
	"github.com/debvisor/debvisor/plugins"
)

// versionedMachine returns QEMU's machine type for a spec with a MachineVersion.
func versionedMachine(ctx context.Context, c *conn, spec plugins.DomainSpec) (string, error) {
	var text string
	err := c.call(ctx, func(l *libvirt.Libvirt) (err error) {
		text, err = l.ConnectGetCapabilities()
		return err
	})
	if err != nil {
		return "", err
	}
	var capabilities struct {
		Machines []string `xml:"guest>arch>machine"`
	}
	if err := xml.Unmarshal([]byte(text), &capabilities); err != nil {
		return "", fmt.Errorf("read libvirt's capabilities: %w", err)
	}
	family := "pc-q35-"
	if spec.Machine == api.MachineI440FX {
		family = "pc-i440fx-"
	}
	return closestMachine(capabilities.Machines, family, cmp.Or(spec.MachineVersion, spec.KeptMachineVersion)), nil
}

// closestMachine returns the newest type of a family that is not newer than the version, or else the oldest; "" if there is none.
func closestMachine(types []string, family, version string) string {
	number := func(name string) int {
		var major, minor int
		if _, err := fmt.Sscanf(name, family+"%d.%d\n", &major, &minor); err != nil {
			return 0
		}
		return major*100 + minor
	}
	types = slices.DeleteFunc(slices.Clone(types), func(name string) bool { return number(name) == 0 })
	slices.SortFunc(types, func(a, b string) int { return number(a) - number(b) })
	closest := ""
	for _, name := range types {
		if closest == "" || number(name) <= number(family+version) {
			closest = name
		}
	}
	return closest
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
