package vcenter

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/property"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/debvisor/debvisor/internal/client/vsphere"
)

// hostCheckTTL spares each VM of an unreachable host the timeout.
const hostCheckTTL = 30 * time.Second

type hostCheck struct {
	mu  sync.Mutex // guards below
	at  time.Time
	err error
}

// checkAccess finds the obstacles that depend on the user and on this machine.
func (s *server) checkAccess(ctx context.Context, d *description) error {
	s.checkNotNeeded(d)
	for _, iso := range d.isos {
		s.checkISO(ctx, d, iso)
	}
	if !s.client.IsVC() {
		return nil
	}
	if host := d.state.Runtime.Host; host != nil && d.Running {
		if err := s.checkHost(ctx, *host); err != nil {
			d.block(vsphere.StepShutdown, "the connection to its host, which serves its disks, fails: "+err.Error(),
				"check DNS and firewalls between this machine and the host")
		}
	}
	return s.checkPrivileges(ctx, d)
}

// checkISO looks for the file in a CD-ROM drive, because an export fails without it.
func (s *server) checkISO(ctx context.Context, d *description, iso *types.VirtualCdromIsoBackingInfo) {
	const eject = "set the CD/DVD drive to Client Device in vSphere"
	var file object.DatastorePath
	if !file.FromString(iso.FileName) || file.Datastore == "" { // e.g. VMware Tools, which are on the host
		return
	}
	if iso.Datastore == nil {
		d.block(vsphere.StepShutdown, "the datastore of its ISO "+iso.FileName+" is unknown, so an export may fail", eject)
		return
	}
	store := object.NewDatastore(s.client, *iso.Datastore)
	store.InventoryPath = file.Datastore // gives it its name
	_, err := store.Stat(ctx, file.Path)
	switch {
	case err == nil:
	case errors.As(err, &object.DatastoreNoSuchFileError{}), errors.As(err, &object.DatastoreNoSuchDirectoryError{}):
		d.block(vsphere.StepExport, "its ISO "+iso.FileName+" does not exist", eject)
	default:
		d.block(vsphere.StepShutdown, fmt.Sprintf("its ISO %s cannot be checked, and an export fails without it: %.200v", iso.FileName, err),
			eject+", or grant the vSphere user the privilege Datastore.Browse")
	}
}

// checkNotNeeded keeps a move from shutting down the machines that carry it out.
func (s *server) checkNotNeeded(d *description) {
	interfaces, _ := net.Interfaces() // without them, the check finds nothing
	for _, n := range d.NICs {
		if slices.Contains(n.Addresses, s.dialer.serverIP.Load().(string)) {
			d.block(vsphere.StepShutdown, "it is the vCenter that serves this import", "import it last, with its ESXi host as --server")
		}
		isOwn := func(i net.Interface) bool { return strings.EqualFold(i.HardwareAddr.String(), n.MAC) }
		if n.MAC != "" && slices.ContainsFunc(interfaces, isOwn) {
			d.block(vsphere.StepShutdown, "this command runs in it", "import it from another machine")
		}
	}
}

func (s *server) checkHost(ctx context.Context, host reference) error {
	stored, _ := s.hosts.LoadOrStore(host, &hostCheck{})
	check := stored.(*hostCheck)
	check.mu.Lock()
	defer check.mu.Unlock()
	if time.Since(check.at) > hostCheckTTL {
		check.err = s.dialHost(ctx, host)
		check.at = time.Now()
	}
	return check.err
}

func (s *server) dialHost(ctx context.Context, ref reference) error {
	var host mo.HostSystem
	if err := property.DefaultCollector(s.client).RetrieveOne(ctx, ref, []string{"summary.config"}, &host); err != nil {
		return fmt.Errorf("read the host's address, which needs read access to the host: %w", err)
	}
	config := host.Summary.Config
	address := net.JoinHostPort(config.Name, fmt.Sprint(cmp.Or(config.Port, 443)))
	s.dialer.trustHost(address, config.SslThumbprint, config.SslCertificate)
	conn, err := s.dialer.dial(ctx, "tcp", address)
	if err != nil {
		return err
	}
	_ = conn.Close() // the handshake was the check
	return nil
}

func (s *server) checkPrivileges(ctx context.Context, d *description) error {
	privileges := []string{"VApp.Export", "VirtualMachine.Interact.PowerOff",
		"VirtualMachine.State.CreateSnapshot", "VirtualMachine.State.RemoveSnapshot"}
	steps := []vsphere.Step{vsphere.StepExport, vsphere.StepShutdown, vsphere.StepSnapshot, vsphere.StepSnapshot}
	key, err := s.session(ctx)
	if err != nil {
		return err
	}
	granted, err := object.NewAuthorizationManager(s.client).HasPrivilegeOnEntity(ctx, d.state.Self, key, privileges)
	if err != nil {
		return err
	}
	if len(granted) != len(privileges) {
		return fmt.Errorf("vCenter has reported on %d of %d privileges", len(granted), len(privileges))
	}
	for i, privilege := range privileges {
		if !granted[i] {
			d.block(steps[i], "the vSphere user lacks the privilege "+privilege, "grant it on the VM or its folder")
		}
	}
	return nil
}
