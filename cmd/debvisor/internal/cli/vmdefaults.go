package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/catalog"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/api/spec"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/plannote"
	"github.com/debvisor/debvisor/internal/service/vm/vmdefaults"
	"github.com/debvisor/debvisor/internal/service/vmimport/lib/vmsource"
)

// noNetwork, as the value of a network flag, stands for no network.
const noNetwork = "none"

const (
	defaultNetwork      = vmdefaults.Network
	defaultNetworkLabel = vmdefaults.Label
	defaultPoolLabel    = vmdefaults.Label
)

// fillDefaults sets the omitted flags to what the image, the installer or the operating system needs.
func (f *vmFlags) fillDefaults(ctx context.Context, cmd *cobra.Command, c *client.Client, tenant string) (err error) {
	for _, image := range append([]string{f.image}, f.cdroms...) {
		if ext := filepath.Ext(image); strings.ContainsAny(image, `/\`) || ext == ".iso" || ext == ".qcow2" || ext == ".img" {
			return usage(cmd, "%q is a file, not an image; upload it first: debvisor image create %s --file %s", image,
				vmsource.Name(strings.TrimSuffix(filepath.Base(image), ext)), cmdline.Quote(image))
		}
	}
	if f.catalog, err = catalogEntry(ctx, c, tenant, f.image); err != nil {
		return err
	}
	guest := vmdefaults.Guest{OS: f.vm.OS, Image: f.image, Catalog: f.catalog, ISO: len(f.cdroms) > 0}
	if err := f.checkSizes(guest); err != nil {
		return err
	}
	defaults, err := readVMDefaults(ctx, c, tenant, guest)
	if err != nil {
		return err
	}
	f.useDefaults(cmd, defaults)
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

// checkSizes reports the usage errors that need no cluster.
func (f *vmFlags) checkSizes(guest vmdefaults.Guest) error {
	if _, err := sizeFlag("memory", f.memory); err != nil {
		return err
	}
	if _, err := sizeFlag("disk", f.disk); err != nil {
		return err
	}
	if f.pool != "" && f.image == "" && f.disk == "" && vmdefaults.For(guest).DiskBytes == 0 {
		return poolWithoutDisk(f.pool)
	}
	return nil
}

func poolWithoutDisk(pool string) error {
	return &usageError{err: fmt.Errorf("--pool %s requires --image or --disk", pool)}
}

func (f *vmFlags) useDefaults(cmd *cobra.Command, defaults vmdefaults.VMDefaults) {
	f.seed.defaultUser = defaults.User
	f.vm.DefaultHypervisor = defaults.DefaultHypervisor
	tpm := f.vm.TPM
	f.vm.StartFrom(defaults.ImageSettings)
	if cmd.Flags().Changed("tpm") {
		f.vm.TPM = tpm
	}
	if !cmd.Flags().Changed("cpus") {
		f.vm.CPUs = defaults.CPUs
	}
	if !cmd.Flags().Changed("memory") {
		f.memory = api.FormatSize(defaults.MemoryBytes)
	}
	if f.disk == "" && defaults.DiskBytes > 0 {
		f.disk = api.FormatSize(defaults.DiskBytes)
	}
	if f.image != "" || f.disk != "" { // the server would choose it too, but only from cluster version 7
		f.pool = cmp.Or(f.pool, defaults.Pool)
	}
	if !cmd.Flags().Changed("network") && defaults.Network != "" {
		f.networks = []string{defaults.Network}
	}
}

// readVMDefaults asks the cluster. It applies the same rules itself for a user who may create VMs but not list them.
func readVMDefaults(ctx context.Context, c *client.Client, tenant string, guest vmdefaults.Guest) (vmdefaults.VMDefaults, error) {
	var defaults vmdefaults.VMDefaults
	query := url.Values{"tenant": {tenant}, "iso": {strconv.FormatBool(guest.ISO)}}
	if guest.OS != "" {
		query.Set("os", guest.OS)
	}
	if guest.Image != "" {
		query.Set("image", guest.Image)
	}
	_, err := c.Call(ctx, http.MethodGet, vmdefaults.Path, query, nil, &defaults)
	if api.CodeOf(err) != api.CodeForbidden {
		return defaults, err
	}
	defaults = vmdefaults.For(guest)
	network, err := visibleNetwork(ctx, c, tenant, defaultNetwork)
	if network != nil && vmdefaults.IsDefault(&network.Meta) {
		defaults.Network = network.Name
	}
	return defaults, err
}

// connect gives the VM its NICs.
func (f *vmFlags) connect(ctx context.Context, c *client.Client, tenant string, vm *api.VM) error {
	if slices.Equal(f.networks, []string{noNetwork}) {
		network, err := visibleNetwork(ctx, c, tenant, noNetwork)
		if network == nil { // a network that is really named none is used
			f.offline = true
			return err
		}
	}
	for _, n := range f.networks {
		vm.NICs = append(vm.NICs, api.NIC{Network: strings.TrimSpace(n), Firewalls: f.firewalls})
	}
	return nil
}

// fixAddresses gives the first NIC those of --address.
func (f *vmFlags) fixAddresses(cmd *cobra.Command, vm *api.VM) error {
	switch {
	case len(f.addresses) == 0:
	case len(vm.NICs) == 0:
		return usage(cmd, "--address needs a network; add --network")
	default:
		vm.NICs[0].Addresses = f.addresses
	}
	return nil
}

// visibleNetwork returns nil for a network that does not exist, or that the user may not read.
func visibleNetwork(ctx context.Context, c *client.Client, tenant, name string) (*api.Network, error) {
	network, _, err := client.Resource[api.Network](c, api.KindNetwork).Get(ctx, tenant, name, client.ReadOptions{})
	if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeForbidden {
		return nil, nil
	}
	return network, err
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
	err := a.scanningFirst(ctx, c, func() ([]spec.Object, error) {
		_, err := client.Resource[api.VM](c, api.KindVM).Put(ctx, vm, client.AsPlan(&plan))
		return nil, err
	})
	if failure, ok := errors.AsType[*scanImportError](err); ok {
		return failure
	}
	if err != nil && len(f.seed.secrets) > 0 {
		return err // the VM must not be created without them
	}
	if err != nil {
		return nil //nolint:nilerr // the request itself reports what is wrong
	}
	if err := f.seed.planSecrets(ctx, c, vm); err != nil {
		return err
	}
	for _, note := range plan.NoteDetails {
		if note.Code == plannote.NoNetwork && f.offline {
			a.risks.markShown(note) // the user asked for that
		}
		if note.Code == plannote.PermissionDenied {
			return nil // likewise
		}
	}
	if f.catalog != (catalog.Entry{}) && f.wait.wait {
		download, cancel := context.WithTimeout(ctx, cmp.Or(f.downloadTimeout, f.wait.timeout))
		defer cancel()
		if err := a.downloadFromCatalog(download, c, vm.Tenant, f.catalog.Name); err != nil {
			return err
		}
	}
	return f.seed.storeSecrets(ctx, c, vm)
}

// advise prints how to reach a new VM.
func (f *vmFlags) advise(a *app, vm *api.VM) {
	name := vm.Name
	if vm.Tenant != api.DefaultTenant {
		name += " --tenant " + vm.Tenant
	}
	if len(f.seed.secrets) > 0 && !a.structured() {
		for _, s := range f.seed.secrets {
			a.notef("secret %s created", s.name)
		}
		a.notef("the guest's users can read passwords on its CD-ROM; once it is set up, run: debvisor vm set %s --remove-cloud-init", name)
	}
	switch {
	case a.structured():
	case len(f.cdroms) > 0:
		a.notef("to run the installer, open the VM's console in the web panel, or run: debvisor vm console %s --vnc", name)
	case len(f.seed.keys) > 0 && len(vm.NICs) > 0:
		a.notef("to log in, run: debvisor vm ssh %s", name)
	}
}
