//go:build e2e

package fakevsphere

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"
)

const (
	diskPath     = "/ha-nfc/"
	leaseSeconds = 12
)

// additions has the methods that the simulator lacks, or that behave differently here.
type additions struct{ server *Server }

func (additions) Reference() types.ManagedObjectReference {
	return types.ManagedObjectReference{Type: "Additions", Value: "additions"}
}

// HasPrivilegeOnEntityResponse replaces govmomi's type of this name, whose encoding omits each false.
type HasPrivilegeOnEntityResponse struct {
	Returnval []bool `xml:"returnval"`
}

type privilegesBody struct {
	Res *HasPrivilegeOnEntityResponse `xml:"HasPrivilegeOnEntityResponse"`
}

func (*privilegesBody) Fault() *soap.Fault { return nil }

func (a additions) HasPrivilegeOnEntity(in *types.HasPrivilegeOnEntity) soap.HasFault {
	a.server.mu.Lock()
	defer a.server.mu.Unlock()
	out := &HasPrivilegeOnEntityResponse{}
	for _, privilege := range in.PrivId {
		out.Returnval = append(out.Returnval, privilege != a.server.faults.Lacks)
	}
	return &privilegesBody{Res: out}
}

func (additions) ShutdownGuest(*types.ShutdownGuest) soap.HasFault {
	return &methods.ShutdownGuestBody{Res: &types.ShutdownGuestResponse{}}
}

func (a additions) ExportVm(in *types.ExportVm) soap.HasFault {
	vm := a.server.find(in.This)
	if vm.On() {
		return &methods.ExportVmBody{Fault_: simulator.Fault("the VM is powered on", &types.InvalidPowerState{})}
	}
	return &methods.ExportVmBody{Res: &types.ExportVmResponse{Returnval: a.server.newLease(vm)}}
}

func (a additions) ExportSnapshot(ctx *simulator.Context, in *types.ExportSnapshot) soap.HasFault {
	snapshot, exists := ctx.Map.Get(in.This).(*simulator.VirtualMachineSnapshot)
	if !exists {
		return &methods.ExportSnapshotBody{Fault_: simulator.Fault("", &types.ManagedObjectNotFound{Obj: in.This})}
	}
	return &methods.ExportSnapshotBody{Res: &types.ExportSnapshotResponse{Returnval: a.server.newLease(a.server.find(snapshot.Vm))}}
}

func (s *Server) find(vm types.ManagedObjectReference) *VM {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.vms[vm.Value]
}

type lease struct {
	mo.HttpNfcLease
	vm      *VM
	renewed atomic.Int64 // Unix time
}

func (s *Server) newLease(vm *VM) types.ManagedObjectReference {
	l := &lease{vm: vm}
	l.renewed.Store(time.Now().Unix())
	l.Self = types.ManagedObjectReference{Type: "HttpNfcLease", Value: rand.Text()}
	l.State = types.HttpNfcLeaseStateReady
	l.Info = &types.HttpNfcLeaseInfo{Lease: l.Self, Entity: vm.object.Reference(), LeaseTimeout: leaseSeconds}
	for i := range slices.Backward(vm.Disks) { // no order is promised
		device := types.HttpNfcLeaseDeviceUrl{Key: fmt.Sprintf("/%s/ParaVirtualSCSIController0:%d", l.Info.Entity.Value, i), Url: "https://*"}
		if s.client.IsVC() {
			device.Url = s.Host.URL
			device.SslThumbprint = soap.ThumbprintSHA1(s.Host.Certificate())
		}
		device.Url += fmt.Sprint(diskPath, l.Self.Value, "/", i)
		l.Info.DeviceUrl = append(l.Info.DeviceUrl, device)
	}
	s.model.Map().Put(l)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.leases[l.Self.Value] = l
	return l.Self
}

func (l *lease) expired() bool { return time.Now().Unix()-l.renewed.Load() > leaseSeconds }

func (l *lease) HttpNfcLeaseProgress(*types.HttpNfcLeaseProgress) soap.HasFault {
	if l.expired() {
		return &methods.HttpNfcLeaseProgressBody{Fault_: simulator.Fault("", &types.Timedout{})}
	}
	l.renewed.Store(time.Now().Unix())
	return &methods.HttpNfcLeaseProgressBody{Res: &types.HttpNfcLeaseProgressResponse{}}
}

func (l *lease) HttpNfcLeaseComplete(*types.HttpNfcLeaseComplete) soap.HasFault {
	l.end()
	return &methods.HttpNfcLeaseCompleteBody{Res: &types.HttpNfcLeaseCompleteResponse{}}
}

func (l *lease) HttpNfcLeaseAbort(*types.HttpNfcLeaseAbort) soap.HasFault {
	l.end()
	return &methods.HttpNfcLeaseAbortBody{Res: &types.HttpNfcLeaseAbortResponse{}}
}

func (l *lease) end() {
	l.renewed.Store(0)
	l.vm.server.mu.Lock()
	defer l.vm.server.mu.Unlock()
	delete(l.vm.server.leases, l.Self.Value)
}

// ServeHTTP sends a disk without a length. When its lease expires, the response ends as if it were complete.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	id, number, _ := strings.Cut(strings.TrimPrefix(r.URL.Path, diskPath), "/")
	disk, err := strconv.ParseUint(number, 10, 8)
	s.mu.Lock()
	l := s.leases[id]
	if err != nil || l == nil || int(disk) >= len(l.vm.Disks) {
		s.mu.Unlock()
		http.NotFound(w, r)
		return
	}
	s.downloads[l.vm.Disks[disk]]++
	grain := s.faults.Grain
	s.mu.Unlock()
	err = WriteStream(w, l.vm.Disks[disk], func(offset int64) bool {
		if grain != nil && !grain(r.Context(), l.vm.Name, int(disk), offset) {
			l.renewed.Store(0)
		}
		return !l.expired()
	})
	if err != nil {
		panic(http.ErrAbortHandler)
	}
}
