//go:build e2e

package fakevsphere

import (
	"cmp"
	"context"
	"fmt"
	"os"

	"github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25/mo"
	"github.com/vmware/govmomi/vim25/types"
)

// PortGroup is the distributed port group of a vCenter.
const PortGroup = "DC0_DVPG0"

// VM is a VM with one NIC, and its disks on a paravirtual SCSI controller.
type VM struct {
	Name      string
	Folder    string   // empty: none
	Disks     []string // raw files
	MemoryMiB int64    // default: 256
	Network   string   // default: VM Network
	Running   bool

	server *Server
	object *object.VirtualMachine
}

// Add creates a VM. It is not safe for concurrent use.
func (s *Server) Add(ctx context.Context, vm *VM) error {
	folder, err := s.folder(ctx, vm.Folder)
	if err != nil {
		return err
	}
	number := len(s.vms) + 1
	mac := fmt.Sprintf("00:50:56:00:%02x:%02x", number/256, number%256)
	directory := fmt.Sprintf("[LocalDS_0] vm%d", number)
	devices, err := s.devices(vm, directory, mac)
	if err != nil {
		return err
	}
	spec := types.VirtualMachineConfigSpec{Name: vm.Name, GuestId: "debian12_64Guest", NumCPUs: 1, MemoryMB: cmp.Or(vm.MemoryMiB, 256),
		Files: &types.VirtualMachineFileInfo{VmPathName: directory + "/vm.vmx"}, DeviceChange: devices}
	task, err := folder.CreateVM(ctx, spec, object.NewResourcePool(s.client.Client, s.model.Map().Any("ResourcePool").Reference()), nil)
	if err != nil {
		return err
	}
	info, err := task.WaitForResult(ctx)
	if err != nil {
		return err
	}
	vm.server = s
	vm.object = object.NewVirtualMachine(s.client.Client, info.Result.(types.ManagedObjectReference))
	s.mu.Lock()
	s.vms[vm.object.Reference().Value] = vm
	s.mu.Unlock()
	vm.Edit(func(state *mo.VirtualMachine) {
		state.Guest.ToolsRunningStatus = string(types.VirtualMachineToolsRunningStatusGuestToolsRunning)
		state.Guest.Net = []types.GuestNicInfo{{MacAddress: mac, IpAddress: []string{fmt.Sprint("192.0.2.", number)}}}
	})
	if !vm.Running {
		return nil
	}
	return vm.Power(ctx, true)
}

func (s *Server) folder(ctx context.Context, name string) (*object.Folder, error) {
	registry := s.model.Map()
	root := registry.Any("Datacenter").(*simulator.Datacenter).VmFolder
	if name == "" {
		return object.NewFolder(s.client.Client, root), nil
	}
	if found := registry.FindByName(name, registry.Get(root).(*simulator.Folder).ChildEntity); found != nil {
		return object.NewFolder(s.client.Client, found.Reference()), nil
	}
	return object.NewFolder(s.client.Client, root).CreateFolder(ctx, name)
}

func (s *Server) devices(vm *VM, directory, mac string) ([]types.BaseVirtualDeviceConfigSpec, error) {
	var devices object.VirtualDeviceList
	controller, err := devices.CreateSCSIController("pvscsi")
	if err != nil {
		return nil, err
	}
	devices = append(devices, controller)
	datastore := s.model.Map().Any("Datastore").Reference()
	for i, file := range vm.Disks {
		info, err := os.Stat(file)
		if err != nil {
			return nil, err
		}
		disk := devices.CreateDisk(controller.(types.BaseVirtualController), datastore, fmt.Sprintf("%s/disk%d.vmdk", directory, i))
		disk.CapacityInKB = info.Size() / 1024
		devices = append(devices, disk)
	}
	nic := &types.VirtualVmxnet3{}
	nic.Key = devices.NewKey()
	nic.MacAddress = mac
	nic.SlotInfo = &types.VirtualDevicePciBusSlotInfo{PciSlotNumber: 192}
	nic.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: true}
	nic.Backing = s.portGroup(cmp.Or(vm.Network, "VM Network"))
	return append(devices, nic).ConfigSpec(types.VirtualDeviceConfigSpecOperationAdd)
}

func (s *Server) portGroup(name string) types.BaseVirtualDeviceBackingInfo {
	for _, entity := range s.model.Map().All("DistributedVirtualPortgroup") {
		if group := entity.(*simulator.DistributedVirtualPortgroup); group.Name == name {
			backing := &types.VirtualEthernetCardDistributedVirtualPortBackingInfo{}
			backing.Port.PortgroupKey = group.Key
			backing.Port.SwitchUuid = s.model.Map().Get(*group.Config.DistributedVirtualSwitch).(*simulator.DistributedVirtualSwitch).Uuid
			return backing
		}
	}
	backing := &types.VirtualEthernetCardNetworkBackingInfo{}
	backing.DeviceName = name
	return backing
}

// Edit reads or changes the simulator's state of the VM.
func (vm *VM) Edit(f func(*mo.VirtualMachine)) {
	registry := vm.server.model.Map()
	state := registry.Get(vm.object.Reference()).(*simulator.VirtualMachine)
	registry.WithLock(&simulator.Context{Map: registry}, state, func() { f(&state.VirtualMachine) })
}

// FirstDisk finds it in the state that Edit passes.
func FirstDisk(state *mo.VirtualMachine) *types.VirtualDisk {
	return object.VirtualDeviceList(state.Config.Hardware.Device).SelectByType(&types.VirtualDisk{})[0].(*types.VirtualDisk)
}

// On reports whether the VM runs now.
func (vm *VM) On() (on bool) {
	vm.Edit(func(state *mo.VirtualMachine) {
		on = state.Runtime.PowerState == types.VirtualMachinePowerStatePoweredOn
	})
	return on
}

// HasSnapshot reports whether the VM has any.
func (vm *VM) HasSnapshot() (has bool) {
	vm.Edit(func(state *mo.VirtualMachine) { has = state.Snapshot != nil })
	return has
}

// Power switches the VM on or off, even during an export.
func (vm *VM) Power(ctx context.Context, on bool) error {
	change := vm.object.PowerOff
	if on {
		change = vm.object.PowerOn
	}
	task, err := change(ctx)
	if err != nil {
		return err
	}
	return task.Wait(ctx)
}
