package sim

import (
	"cmp"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// record is what is stored of one guest.
type record struct {
	Spec      plugins.DomainSpec
	State     string
	Reason    string
	StartedAt time.Time
	Drift     []string   `json:",omitempty"`
	Copies    []diskCopy `json:",omitempty"`
	Still     bool       `json:",omitempty"` // the guest stands still until LetGo
	Memory    string     `json:",omitempty"` // what a test made the guest remember

	Firmware plugins.Firmware `json:",omitempty"` // what the guest has stored outside its disks

	FrozenUntil time.Time `json:",omitzero"` // file systems of the guest are frozen until then

	Printed string `json:",omitempty"` // by the guest before its last start

	Boot string `json:",omitempty"` // name of the disk that the guest has booted from

	DirtyBytesPerSecond int64 `json:",omitempty"` // see DirtyMemory

	AsAdopted bool `json:",omitempty"` // the guest executes as others started it

	// What waits of the spec that Update was given last, and the disks that the
	// guest still has although that spec does not name them.
	Pending []string           `json:",omitempty"`
	Held    []plugins.DiskSpec `json:",omitempty"`
	Retry   bool               `json:",omitempty"` // the guest has yet to let go of Held

	Renamed map[string]string `json:",omitempty"` // new names of disks, by the names that the guest has them under

	MachineType string `json:",omitempty"` // that the guest was started with; empty: unknown

	LocksLost bool `json:",omitempty"` // see LoseLocks

	Enclosed bool `json:",omitempty"` // the guest is not guarded, but has a process, which follows this record

	Redirect *api.Redirect `json:",omitempty"` // see Hypervisor.Redirect
}

func (r *record) executing() bool {
	return r.State == api.InstanceRunning || r.State == api.InstancePaused
}

// stores reports whether the guest has something that lies beside its disks.
func (r *record) stores() bool { return r.Spec.TPM || r.Spec.Firmware == "uefi" }

func (r *record) with(state, reason string) *record {
	out := *r
	out.State, out.Reason = state, reason
	return &out
}

// ended is the record after the guest's end, which also ends its drift: the
// next start is from a new definition.
func (r *record) ended(state, reason string) *record {
	out := r.with(state, reason)
	out.LocksLost, out.Enclosed = false, false
	if r.Redirect != nil && !r.Redirect.Overlay {
		out.Redirect = nil
	}
	out.Memory, out.FrozenUntil, out.AsAdopted, out.Still = "", time.Time{}, false, false
	out.StartedAt, out.Drift, out.Copies, out.Pending, out.Held, out.Retry = time.Time{}, nil, nil, nil, nil, false
	return out
}

// booted reports whether the guest answers by now.
func (r *record) booted(bootTime time.Duration) bool {
	return r.executing() && time.Since(r.StartedAt) >= bootTime
}

func (r *record) domain(bootTime time.Duration) plugins.Domain {
	d := plugins.Domain{
		ID: r.Spec.ID, Name: r.Spec.Name, Gen: r.Spec.Gen, SpecRevision: r.Spec.SpecRevision,
		State: r.State, Reason: r.Reason, StartedAt: r.StartedAt, Acceleration: cmp.Or(r.Spec.Hypervisor, "none"),
		Drift: r.drift(), Pending: slices.Clone(r.Pending), Unsettled: r.Retry, Holding: len(r.Held) > 0, AsAdopted: r.AsAdopted,
		Guarded: r.Spec.Guarded, Enclosed: r.Enclosed, Stores: r.stores(),
	}
	if r.executing() {
		d.CPUModel = plugins.CPUText(r.Spec.CPU)
		d.Hardware = r.hardware()
		d.MachineType = r.MachineType
		d.RequestedGenerationID = r.Spec.GenerationID
	}
	if r.booted(bootTime) {
		d.Addresses = addresses(r.Spec.NICs)
	}
	return d
}

// addresses derives one address per interface from its MAC, so that it is the
// same on every start.
func addresses(nics []plugins.NICSpec) []string {
	var out []string
	for _, n := range nics {
		if hw, err := net.ParseMAC(n.MAC); err == nil && len(hw) == 6 && len(out) < api.AddressesMax {
			out = append(out, fmt.Sprintf("10.%d.%d.%d", hw[3], hw[4], hw[5]))
		}
	}
	return out
}
