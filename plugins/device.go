package plugins

import "github.com/debvisor/debvisor/api"

// HostDevice is a PCI or USB device as the machine has it now.
type HostDevice struct {
	api.HostDevice
	USBBus, USBDevice int // the kernel's numbers, which change when the device is plugged in again
}

// DeviceScanner lists the devices of this machine in the order of their addresses.
type DeviceScanner func() ([]HostDevice, error)
