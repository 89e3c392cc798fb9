package cli

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/plugins/vmsource"
)

// noNetwork, as the value of a network flag, stands for no network.
const noNetwork = "none"

// The default network has this name and the label default=true. A network that only has the name may predate the feature.
const (
	defaultNetwork      = "default"
	defaultNetworkLabel = "default"
)

// defaultPoolLabel, set to true, marks the pool for the disks of new VMs.
const defaultPoolLabel = "default"

// Default sizes of vm create. Those for Windows are the minimum requirements of Windows 11.
const (
	installerMemoryBytes = 2 * api.GiB
	installerDiskBytes   = 32 * api.GiB
	windowsCPUs          = 2
	windowsMemoryBytes   = 4 * api.GiB
	windowsDiskBytes     = 64 * api.GiB
)

// fillDefaults sets the omitted flags to what the image, the installer or the operating system needs.
func (f *vmFlags) fillDefaults(ctx context.Context, cmd *cobra.Command, c *client.Client, tenant string) (err error) {
	for _, image := range append([]string{f.image}, f.cdroms...) {
		if ext := filepath.Ext(image); strings.ContainsAny(image, `/\`) || ext == ".iso" || ext == ".qcow2" || ext == ".img" {
			return usage(cmd, "%q is a file, not an image; upload it first: debvisor image create %s --file %s", image,
				vmsource.Name(strings.TrimSuffix(filepath.Base(image), ext)), shellQuote(image))
		}
	}
	if f.catalog, err = catalogEntry(ctx, c, tenant, f.image); err != nil {
		return err
	}
	f.seed.defaultUser = f.catalog.User
	memory, disk := f.catalog.MemoryBytes, f.catalog.DiskBytes
	var installDisk int64
	if len(f.cdroms) > 0 && f.image == "" {
		memory, installDisk = installerMemoryBytes, installerDiskBytes
	}
	if strings.EqualFold(f.vm.OS, api.OSWindows) {
		memory, installDisk = windowsMemoryBytes, windowsDiskBytes
		if !cmd.Flags().Changed("cpus") {
			f.vm.CPUs = windowsCPUs
		}
	}
	if f.image == "" {
		disk = installDisk
	}
	if memory > 0 && !cmd.Flags().Changed("memory") {
		f.memory = api.FormatSize(memory)
	}
	if disk > 0 && f.disk == "" {
		f.disk = api.FormatSize(disk)
	}
	if f.image != "" || f.disk != "" {
		if f.pool, err = choosePool(ctx, c, f.pool); err != nil {
			return err
		}
	}
	if f.secureBoot {
		f.vm.SecureBoot, f.vm.Firmware = api.On, cmp.Or(f.vm.Firmware, "uefi")
	} else if cmd.Flags().Changed("secure-boot") {
		f.vm.SecureBoot = api.Off
	}
	if cmd.Flags().Changed("tpm") && !f.vm.TPM && strings.EqualFold(f.vm.OS, api.OSWindows) && f.vm.SecureBoot != api.Off &&
		f.vm.Firmware != "bios" {
		return usage(cmd, "Windows with Secure Boot requires a TPM; add --secure-boot=false")
	}
	if !cmd.Flags().Changed("timeout") {
		f.downloadTimeout = uploadTimeout
	}
	return nil
}

// choosePool resolves an omitted --pool. Without a labeled pool it stays empty, which means local.
func choosePool(ctx context.Context, c *client.Client, flag string) (string, error) {
	if flag != "" {
		return flag, nil
	}
	list, err := client.Resource[api.Pool](c, api.KindPool).All(ctx, client.ListOptions{})
	if api.CodeOf(err) == api.CodeForbidden {
		return "", nil
	} else if err != nil {
		return "", err
	}
	for _, p := range list.Items {
		if p.Labels[defaultPoolLabel] == "true" {
			return p.Name, nil
		}
	}
	return "", nil
}

// connect gives the VM its NICs.
func (f *vmFlags) connect(ctx context.Context, cmd *cobra.Command, c *client.Client, tenant string, vm *api.VM) error {
	if err := f.chooseNetworks(ctx, cmd, c, tenant); err != nil {
		return err
	}
	for _, n := range f.networks {
		vm.NICs = append(vm.NICs, api.NIC{Network: strings.TrimSpace(n), Firewalls: f.firewalls})
	}
	return nil
}

// chooseNetworks resolves an omitted --network, and --network none.
func (f *vmFlags) chooseNetworks(ctx context.Context, cmd *cobra.Command, c *client.Client, tenant string) error {
	name := defaultNetwork
	if slices.Equal(f.networks, []string{noNetwork}) {
		name = noNetwork
	} else if cmd.Flags().Changed("network") {
		return nil
	}
	network, _, err := client.Resource[api.Network](c, api.KindNetwork).Get(ctx, tenant, name, client.ReadOptions{})
	switch code := api.CodeOf(err); {
	case code == api.CodeNotFound || code == api.CodeForbidden:
		f.networks, f.offline = nil, name == noNetwork
	case err != nil:
		return err
	case name == defaultNetwork && network.Labels[defaultNetworkLabel] == "true":
		f.networks = []string{name}
	}
	return nil // a network that is really named none is used
}

// addCDROMs inserts the ISOs. The disk boots first, and the firmware skips it while it is empty.
func (f *vmFlags) addCDROMs(vm *api.VM) {
	for i, image := range f.cdroms {
		drive := api.CDROM{Name: "cd", Image: image}
		if i > 0 {
			drive.Name = fmt.Sprintf("cd%d", i+1)
		} else if len(vm.Disks) > 0 {
			vm.Disks[0].BootOrder, drive.BootOrder = 1, 2
		}
		vm.CDROMs = append(vm.CDROMs, drive)
	}
}

// prepare plans the VM for the cluster's warnings, and downloads its catalog image. A failed download then leaves no VM
// behind, so the same command can be run again.
func (f *vmFlags) prepare(ctx context.Context, a *app, c *client.Client, vm *api.VM) error {
	var plan api.Plan
	if _, err := client.Resource[api.VM](c, api.KindVM).Put(ctx, vm, client.AsPlan(&plan)); err != nil {
		return nil //nolint:nilerr // the request itself reports what is wrong
	}
	for _, note := range plan.Notes {
		if strings.HasPrefix(note, api.PlanWarning) && (!f.offline || !strings.Contains(note, "no network interface")) {
			f.warnings = append(f.warnings, note)
		} else if strings.HasPrefix(note, "You do not have permission") {
			return nil // likewise
		}
	}
	if f.catalog == (catalog.Entry{}) || !f.wait.wait {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(f.downloadTimeout, f.wait.timeout))
	defer cancel()
	return a.downloadFromCatalog(ctx, c, vm.Tenant, f.catalog.Name)
}

// advise prints the warnings about a new VM, and how to reach it.
func (f *vmFlags) advise(a *app, vm *api.VM) {
	for _, warning := range f.warnings {
		a.notef("%s", clean(warning))
	}
	name := vm.Name
	if vm.Tenant != api.DefaultTenant {
		name += " --tenant " + vm.Tenant
	}
	switch {
	case a.structured():
	case len(f.cdroms) > 0:
		a.notef("to run the installer, open the VM's console in the web panel, or run: debvisor vm console %s --vnc", name)
	case len(f.seed.keys) > 0 && len(vm.NICs) > 0:
		a.notef("to log in, run: debvisor vm ssh %s", name)
	}
}
