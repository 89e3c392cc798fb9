package cli

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const devicePoolSettings = `
models:model vendor and product ID of the devices, e.g. 10de:27b8; may be repeated
addresses:address one device, e.g. node1/0000:01:00.0 or node1/usb-1-2; may be repeated
tenants tenants that may use the pool, or '*' for all (default: only the default tenant)`

func devicePools() *noun[api.DevicePool] {
	return subNoun[api.DevicePool](api.KindDevicePool, "device-pool", "device pools",
		textColumn("MODELS", func(p *api.DevicePool) string { return strings.Join(p.Models, ",") }),
		textColumn("ADDRESSES", func(p *api.DevicePool) string { return strings.Join(p.Addresses, ",") }),
		textColumn("TENANTS", func(p *api.DevicePool) string { return cmp.Or(strings.Join(p.Tenants, ","), api.DefaultTenant) }),
		wideColumn("DESCRIPTION", func(p *api.DevicePool) string { return p.Description }))
}

func devicePoolCommand(a *app) *cobra.Command {
	n := devicePools()
	cmd := n.command(a, n.deleteCommand(a, ""))
	cmd.Short = "Manage pools of PCI, GPU and USB passthrough devices"
	return cmd
}

func hostDeviceCommand(a *app) *cobra.Command {
	var node string
	list := &cobra.Command{Use: "list", Short: "List devices with their IOMMU groups, pools and VMs", Args: exactly(),
		Example: "  debvisor device list\n  debvisor device list --node node1 -o wide",
		RunE:    a.with(func(ctx context.Context, c *client.Client, _ []string) error { return a.listHostDevices(ctx, c, node) })}
	list.Flags().StringVar(&node, "node", "", "list only the devices of this node")
	_ = list.RegisterFlagCompletionFunc("node", a.completeNames(nodes()))
	var f taskFlags
	scan := &cobra.Command{Use: "scan NODE", Short: "Refresh the device list of a node", Example: "  debvisor device scan node1",
		Args: exactly("NODE"), ValidArgsFunction: a.completeArgs(nodes())}
	scan.RunE = a.with(func(ctx context.Context, c *client.Client, args []string) error {
		start := func(o ...client.Option) (*api.Action, error) { return c.ScanDevices(ctx, args[0], o...) }
		return f.run(ctx, a, c, "node "+clean(args[0]), start)
	})
	f.flags(scan)
	cmd := &cobra.Command{Use: "device", Short: "List the PCI and USB devices of nodes", Example: "  debvisor device list"}
	cmd.AddCommand(list, scan)
	return cmd
}

type hostDeviceRow struct {
	Node string `json:"node"`
	api.HostDevice
	Pools []string `json:"pools,omitzero"`
	VM    string   `json:"vm,omitzero"`
}

func (a *app) listHostDevices(ctx context.Context, c *client.Client, node string) error {
	if node != "" {
		if _, err := nodes().get(ctx, c, "", node, client.ReadOptions{}); err != nil {
			return err
		}
	}
	inventories, errInventories := client.Resource[api.DeviceInventory](c, api.KindDeviceInventory).All(ctx, client.ListOptions{})
	pools, errPools := devicePools().list(ctx, c, client.ListOptions{})
	instances, errInstances := client.Resource[api.Instance](c, api.KindInstance).All(ctx, client.ListOptions{})
	if err := cmp.Or(errInventories, errPools, errInstances); err != nil {
		return err
	}
	holders := map[string]string{}
	for _, i := range instances.Items {
		for _, claim := range i.Devices {
			for _, address := range append(claim.With, claim.Address) {
				holders[i.Owner+"/"+address] = i.VM
			}
		}
	}
	var rows []hostDeviceRow
	for _, inv := range slices.DeleteFunc(inventories.Items, func(inv api.DeviceInventory) bool { return node != "" && inv.Name != node }) {
		if inv.Omitted > 0 {
			a.notef("node %s has %d more devices than the limit of %d", clean(inv.Name), inv.Omitted, api.NodeHostDevicesMax)
		}
		for _, d := range inv.Devices {
			row := hostDeviceRow{Node: inv.Name, HostDevice: d, VM: holders[inv.Name+"/"+d.Address]}
			for _, pool := range pools.Items {
				if pool.Matches(inv.Name, d.Address, d.Model) {
					row.Pools = append(row.Pools, pool.Name)
				}
			}
			rows = append(rows, row)
		}
	}
	return showRows(a, "devices", rows,
		keptColumn("ADDRESS", func(r *hostDeviceRow) string { return r.Node + "/" + r.Address }),
		keptColumn("MODEL", func(r *hostDeviceRow) string { return r.Model }),
		textColumn("NAME", func(r *hostDeviceRow) string { return r.Name }),
		keptColumn("GROUP", func(r *hostDeviceRow) string { return r.IOMMUGroup }),
		textColumn("POOLS", func(r *hostDeviceRow) string { return strings.Join(r.Pools, ",") }),
		textColumn("VM", func(r *hostDeviceRow) string { return r.VM }),
		textColumn("BLOCKED", func(r *hostDeviceRow) string { return r.Blocked }))
}

// deviceFlag adds --device to a command that creates or changes a VM.
func deviceFlag(a *app, cmd *cobra.Command, pools *[]string, more string) {
	cmd.Flags().StringSliceVar(pools, "device", nil, "device pool to pass one PCI or USB device through from; may be repeated"+more)
	_ = cmd.RegisterFlagCompletionFunc("device", a.completeNames(devicePools()))
}

// devicesText names the pools of a VM, with the addresses once it has a node.
func devicesText(r *vmRow) string {
	if r.Instance == nil || len(r.Instance.Devices) == 0 {
		return strings.Join(r.Devices, ", ")
	}
	var parts []string
	for _, claim := range r.Instance.Devices {
		parts = append(parts, claim.Pool+" ("+claim.Address+")")
	}
	return strings.Join(parts, ", ")
}
