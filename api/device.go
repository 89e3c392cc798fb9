package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// The kinds of PCI and USB passthrough, and the task that refreshes a node's inventory.
const (
	KindDevicePool      = "device_pool"
	KindDeviceInventory = "device_inventory"
	TaskScanDevices     = "node.scan_devices"
)

var (
	devicePoolKind = describe[DevicePool](
		Kind{Name: KindDevicePool, Plural: "device_pools", UserEdits: true, Access: AccessPublic, Since: 2}).
		filtersBy("models", "addresses")
	deviceInventoryKind = describe[DeviceInventory](
		Kind{Name: KindDeviceInventory, Plural: "device_inventories", Access: AccessPublic, Since: 2},
		TaskVerb{Name: TaskScanDevices, Text: "the device scan", Kind: KindNode, At: TaskAtNode, Deadline: time.Minute,
			Args: (*RenewArgs)(nil)}) // it only names the node
)

// Limits of passthrough.
const (
	VMDevicesMax         = 12
	NodeHostDevicesMax   = 512
	DevicePoolsMax       = 256
	DevicePoolEntriesMax = 256 // in each list of a pool
	DeviceTextMax        = 96  // bytes of a device's name, and of the reason why it is blocked
)

// USBPrefix starts the address of a USB device.
const USBPrefix = "usb-"

var (
	deviceModelForm   = lazyRegexp(`^[0-9a-f]{4}:[0-9a-f]{4}$`)
	deviceAddressForm = lazyRegexp(`^([0-9a-f]{4}:[0-9a-f]{2}:[01][0-9a-f]\.[0-7]|usb-\d\d?\d?-\d\d?(\.\d\d?){0,6})$`)
)

// IsDeviceAddress reports whether s is a PCI address such as 0000:01:00.0, or a USB port such as usb-1-2.3.
func IsDeviceAddress(s string) bool { return deviceAddressForm().MatchString(s) }

// HostDevice is a PCI function or a USB device of a node.
type HostDevice struct {
	Address    string `json:"address"` // e.g. 0000:01:00.0, or usb-1-2 for bus 1, port 2
	Model      string `json:"model"`   // vendor and product ID, e.g. 10de:27b8
	Name       string `json:"name,omitzero"`
	IOMMUGroup string `json:"iommu_group,omitzero"` // of a PCI function; it may change with a reboot
	Controller string `json:"controller,omitzero"`  // PCI address of a USB device's controller
	Blocked    string `json:"blocked,omitzero"`     // why it cannot be passed through; empty: it can
}

// DeviceInventory lists the devices of the node with the same name. The node reports it.
type DeviceInventory struct {
	Meta
	Devices []HostDevice `json:"devices,omitzero"`
	Omitted int          `json:"omitted,omitzero"` // number of devices beyond the limit
}

// Validate implements Object.
func (inv *DeviceInventory) Validate() error {
	if len(inv.Devices) > NodeHostDevicesMax {
		return Invalid("devices", "has %d entries", len(inv.Devices)).Allow("at most %d", NodeHostDevicesMax)
	}
	var p problems
	seen := map[string]bool{}
	for i, d := range inv.Devices {
		field := fmt.Sprintf("devices[%d]", i)
		if !IsDeviceAddress(d.Address) || !deviceModelForm().MatchString(d.Model) || seen[d.Address] {
			_ = p.add(field, "needs a model and a unique address")
		}
		seen[d.Address] = true
		for _, text := range []string{d.Name, d.IOMMUGroup, d.Controller, d.Blocked} {
			checkText(&p, field, text, DeviceTextMax)
		}
	}
	return p.err()
}

// DevicePool is a named set of interchangeable PCI or USB devices for VMs. With both models and addresses, a device must match both.
type DevicePool struct {
	Meta
	Description string   `json:"description,omitzero"`
	Models      []string `json:"models,omitzero"`                  // vendor and product IDs, e.g. 10de:27b8
	Addresses   []string `json:"addresses,omitzero"`               // e.g. node1/0000:01:00.0 or node1/usb-1-2
	Tenants     []string `json:"tenants,omitzero" refers:"tenant"` // tenants that may use it, or "*" for all; empty: only the default tenant
}

// Validate implements Object.
func (d *DevicePool) Validate() error {
	var p problems
	d.check(&p, false)
	checkDescription(&p, d.Description)
	if len(d.Models)+len(d.Addresses) == 0 {
		_ = p.add("models", "is required without addresses").Do("see: debvisor device list")
	}
	check := func(field string, list []string, allowed string, valid func(string) bool) {
		if len(list) > DevicePoolEntriesMax {
			_ = p.add(field, "has %d entries", len(list)).Allow("at most %d", DevicePoolEntriesMax)
		} else if i := slices.IndexFunc(list, func(s string) bool { return !valid(s) }); i >= 0 {
			_ = p.add(field, "has the invalid value %q", CleanText(list[i], DeviceTextMax)).Allow("%s", allowed)
		}
	}
	check("models", d.Models, "VENDOR:PRODUCT, e.g. 10de:27b8", deviceModelForm().MatchString)
	check("tenants", d.Tenants, `tenant names, or "*"`, func(s string) bool { return s == "*" || CheckName("", s) == nil })
	check("addresses", d.Addresses, "NODE/ADDRESS, e.g. node1/0000:01:00.0 or node1/usb-1-2", func(s string) bool {
		node, address, _ := strings.Cut(s, "/")
		return CheckName("", node) == nil && IsDeviceAddress(address)
	})
	return p.err()
}

// Allows reports whether the VMs of a tenant may use the pool.
func (d *DevicePool) Allows(tenant string) bool {
	return slices.Contains(d.Tenants, "*") || slices.Contains(d.Tenants, tenant) || len(d.Tenants) == 0 && tenant == DefaultTenant
}

// Matches reports whether a device of a node belongs to the pool.
func (d *DevicePool) Matches(node, address, model string) bool {
	return (len(d.Models) == 0 || slices.Contains(d.Models, model)) &&
		(len(d.Addresses) == 0 || slices.Contains(d.Addresses, node+"/"+address))
}

// DeviceClaim is a device that is reserved for a VM on its node.
type DeviceClaim struct {
	Pool       string   `json:"pool"`
	Address    string   `json:"address"`
	Model      string   `json:"model"`
	With       []string `json:"with,omitzero"`       // the rest of its IOMMU group, which the VM also gets
	Controller string   `json:"controller,omitzero"` // of a USB device; no VM can get that controller meanwhile
}

// Has reports whether the VM gets the device at this address.
func (c DeviceClaim) Has(address string) bool {
	return c.Address == address || slices.Contains(c.With, address)
}

// Conflicts reports whether two claims on one node exclude each other.
func (c DeviceClaim) Conflicts(other DeviceClaim) bool {
	return c.Has(other.Address) || slices.ContainsFunc(other.With, c.Has) || c.Has(other.Controller) || other.Has(c.Controller)
}

// Claim returns the claim that passes a device of a pool through, or the reason why there is none. Other members of its IOMMU
// group must be functions of the same card or belong to the pool, so that a VM never gets a device that nobody offered.
func (inv *DeviceInventory) Claim(pool *DevicePool, d HostDevice) (claim DeviceClaim, blocked string) {
	if d.Blocked != "" {
		return claim, d.Blocked
	}
	claim = DeviceClaim{Pool: pool.Name, Address: d.Address, Model: d.Model, Controller: d.Controller}
	slot, _, _ := strings.Cut(d.Address, ".")
	for _, other := range inv.Devices {
		switch {
		case d.IOMMUGroup == "" || other.IOMMUGroup != d.IOMMUGroup || other.Address == d.Address:
		case other.Blocked != "":
			return claim, fmt.Sprintf("shares its IOMMU group with %s: %s", other.Address, other.Blocked)
		case !strings.HasPrefix(other.Address, slot) && !pool.Matches(inv.Name, other.Address, other.Model):
			return claim, fmt.Sprintf("shares its IOMMU group with %s, which is not in the pool", other.Address)
		default:
			claim.With = append(claim.With, other.Address)
		}
	}
	return claim, ""
}

// Free lists the devices of a pool that are available beside the taken ones. If there are none, why explains it. inv may be nil.
func (inv *DeviceInventory) Free(pool *DevicePool, taken []DeviceClaim) (free []DeviceClaim, why string) {
	if inv == nil {
		return nil, "the node has not reported any devices"
	}
	for _, d := range inv.Devices {
		if !pool.Matches(inv.Name, d.Address, d.Model) {
			continue
		}
		switch claim, blocked := inv.Claim(pool, d); {
		case blocked != "":
			why = cmp.Or(why, d.Address+" is blocked: "+blocked)
		case slices.ContainsFunc(taken, claim.Conflicts):
			why = "all usable devices on the node are reserved"
		case !slices.ContainsFunc(free, claim.Conflicts):
			free = append(free, claim)
		}
	}
	return free, cmp.Or(why, "the node has no matching device")
}

// Allocate chooses a free device from each pool, or says why it cannot. Pools may overlap, so the scarcest chooses first.
func (inv *DeviceInventory) Allocate(pools []*DevicePool, taken []DeviceClaim) (claims []DeviceClaim, why string) {
	choices := map[*DevicePool]int{}
	for _, pool := range pools {
		free, _ := inv.Free(pool, taken)
		choices[pool] = len(free)
	}
	for _, pool := range slices.SortedStableFunc(slices.Values(pools), func(a, b *DevicePool) int { return choices[a] - choices[b] }) {
		free, why := inv.Free(pool, slices.Concat(taken, claims))
		if len(free) == 0 {
			if choices[pool] > 0 {
				why = "the VM needs more devices than are free on the node"
			}
			return nil, "device pool " + pool.Name + ": " + why
		}
		claims = append(claims, free[0])
	}
	return claims, ""
}

func (v *VM) checkDevices(p *problems) {
	if len(v.Devices) > VMDevicesMax {
		_ = p.add("devices", "has %d entries", len(v.Devices)).Allow("at most %d", VMDevicesMax)
		return
	}
	for _, pool := range v.Devices {
		p.addErr(CheckName("devices", pool))
	}
	if len(v.Devices) > 0 && v.Snapshots != nil && v.Snapshots.Memory {
		_ = p.add("snapshots.memory", "is not possible with passthrough devices, whose state cannot be saved")
	}
}
