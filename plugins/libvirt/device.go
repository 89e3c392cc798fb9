package libvirt

import (
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// agentChannel is where the guest's agent answers.
const agentChannel = "org.qemu.guest_agent.0"

type channelXML struct {
	Type   string            `xml:"type,attr"`
	Source *channelSourceXML `xml:"source"`
	Target *channelTargetXML `xml:"target"`
}

type channelSourceXML struct {
	Mode string `xml:"mode,attr"`
	Path string `xml:"path,attr"`
}

type channelTargetXML struct {
	Type  string `xml:"type,attr"`
	Name  string `xml:"name,attr,omitempty"`
	State string `xml:"state,attr,omitempty"`
}

// balloonStatsSeconds is how often a guest reports the memory that it uses.
const balloonStatsSeconds = 10

type balloonXML struct {
	Model             string `xml:"model,attr"`
	FreePageReporting string `xml:"freePageReporting,attr,omitempty"`
	Stats             struct {
		Period int `xml:"period,attr"`
	} `xml:"stats"`
	Address *addressXML `xml:"address"`
}

type rngXML struct {
	Model   string        `xml:"model,attr"`
	Backend rngBackendXML `xml:"backend"`
	Address *addressXML   `xml:"address"`
}

type rngBackendXML struct {
	Model string `xml:"model,attr"`
	Path  string `xml:",chardata"`
}

type tpmXML struct {
	Model   string        `xml:"model,attr"`
	Backend tpmBackendXML `xml:"backend"`
}

type tpmBackendXML struct {
	Type    string `xml:"type,attr"`
	Version string `xml:"version,attr"`
}

// Ports of a q35 machine: everything on PCI Express sits in one, and what is
// plugged in later needs one that is free.
const (
	portsOfDevices = 6 // those that every guest has, with room for a few more
	portsSpare     = 8
)

// addBus gives a machine of type q35 its ports. The old type has slots enough.
func (d *domainXML) addBus(spec plugins.DomainSpec, _ machine) {
	if spec.Machine == api.MachineI440FX || hasFixedSlots(spec) {
		return
	}
	d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: "pci", Model: "pcie-root"})
	for i := range len(spec.Disks) + len(spec.NICs) + len(spec.Devices) + portsOfDevices + portsSpare {
		d.Devices.Controllers = append(d.Devices.Controllers, controllerXML{Type: "pci", Index: i + 1, Model: "pcie-root-port"})
	}
}

// addAgent gives the guest the channel of its agent.
func (d *domainXML) addAgent(plugins.DomainSpec, machine) {
	d.Devices.Channels = []channelXML{{Type: "unix", Target: &channelTargetXML{Type: "virtio", Name: agentChannel}}}
}

// addBalloon lets memory be taken from the guest and given back.
func (d *domainXML) addBalloon(spec plugins.DomainSpec, _ machine) {
	d.Devices.MemBalloon = &balloonXML{Model: "virtio"}
	d.Devices.MemBalloon.Stats.Period = balloonStatsSeconds
	// Passthrough pins all memory, and a huge page that the guest gave back may be gone when it needs it again.
	if spec.HardwareVersion >= api.HardwareVersionTuned && len(spec.Devices) == 0 && spec.Dedicated.HugePageBytes == 0 {
		d.Devices.MemBalloon.FreePageReporting = "on"
	}
}

// addTPM gives the guest a TPM 2.0, which swtpm emulates. libvirt keeps what is
// stored in it under the domain's UUID until the domain is removed.
func (d *domainXML) addTPM(spec plugins.DomainSpec, _ machine) {
	if spec.TPM {
		d.Devices.TPM = &tpmXML{Model: tpmModel(spec.Machine), Backend: tpmBackendXML{Type: "emulator", Version: "2.0"}}
	}
}

func tpmModel(machine string) string {
	if machine == api.MachineI440FX {
		return "tpm-tis"
	}
	return "tpm-crb"
}

// addRNG feeds the guest's random numbers from the machine's.
func (d *domainXML) addRNG(spec plugins.DomainSpec, _ machine) {
	if spec.NoRNG {
		return
	}
	d.Devices.RNG = &rngXML{Model: "virtio", Backend: rngBackendXML{Model: "random", Path: "/dev/urandom"}}
}
