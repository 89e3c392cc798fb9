package lifecycle_test

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/sim"
)

// platform is the kind of hosts on which a scenario is played.
type platform struct {
	start    func(t *testing.T, nodes []*harness.Node) hypervisor
	enlarge  func(t *testing.T, dir string) // lets the pools below an empty directory accept large disks
	target   string                         // of make
	omits    []string                       // operations
	stepsMax int                            // of a random scenario; 0: no limit

	sharedPools []string
}

var simulated = platform{
	start: func(*testing.T, []*harness.Node) hypervisor { return simulator{} }, enlarge: enlargeSimulated, target: "lifecycle",
	sharedPools: sharedPools,
}

func enlargeSimulated(_ *testing.T, dir string) {
	space, err := json.Marshal(sim.Space{SizeBytes: 100 * largeBytes})
	check(err)
	check(os.WriteFile(filepath.Join(dir, sim.SpaceFile), space, 0o600))
}

// hypervisor reaches the hosts of a region without the product.
type hypervisor interface {
	agentConfig(host *harness.Node) string
	runningDomain(host *harness.Node, id string) domain // nil: it does not run there
	endGuests(host *harness.Node)
	reinstall(host *harness.Node) // removes what is stored outside the data directory
	readVolume(path string) []byte
	writeVolume(path string, offset int64, data []byte)
}

// domain is a running guest.
type domain interface {
	volumes() map[string]string // paths by disk name
	write(disk string, offset int64, data []byte)
	discard(disk string, r plugins.Range)
	look() view
}

// view is what a guest finds in its machine.
type view struct {
	data       disks
	disks      map[string]device // by name
	nics       map[string]device // by MAC address
	generation string
	tpm        string
}

func newView(generation string) view {
	return view{data: disks{}, disks: map[string]device{}, nics: map[string]device{}, generation: generation}
}

type simulator struct{}

// agentConfig lets copies take long enough for a write or a crash to happen during them.
func (simulator) agentConfig(n *harness.Node) string {
	return "hypervisor = \"sim\"\nhost_commands = true\nsim {\n  transfer_time = \"40ms\"\n  san_dir = \"" + sanDir(n) + "\"\n}\n"
}

func (simulator) runningDomain(host *harness.Node, id string) domain {
	raw, err := os.ReadFile(filepath.Join(host.DataDir(), "sim/domains", id+".json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	check(err)
	if d := decode[simulatedDomain](string(raw)); d.State == api.InstanceRunning {
		return d
	}
	return nil
}

// endGuests keeps what a guest has written to its TPM, because that is on the host's disk.
func (simulator) endGuests(host *harness.Node) {
	files, err := filepath.Glob(filepath.Join(host.DataDir(), "sim/domains/*"))
	check(err)
	for _, file := range files {
		var record map[string]json.RawMessage
		raw, err := os.ReadFile(file)
		if err != nil || json.Unmarshal(raw, &record) != nil || record["Firmware"] == nil {
			check(os.RemoveAll(file))
			continue
		}
		raw, err = json.Marshal(map[string]any{"Spec": record["Spec"], "Firmware": record["Firmware"], "State": api.InstanceStopped,
			"Reason": "unknown"})
		check(err)
		check(os.WriteFile(file, raw, 0o600))
	}
}

func (simulator) reinstall(*harness.Node) {}

func (simulator) readVolume(path string) (data []byte) {
	check(sim.ViewDisk(path, func(disk plugins.DiskView) error {
		data = diskSize(disk.Size()).gather(disk, func(within plugins.Range) []plugins.Range {
			ranges, err := disk.Allocated(context.Background(), within)
			check(err)
			return ranges
		})
		return nil
	}))
	return data
}

func (simulator) writeVolume(path string, offset int64, data []byte) {
	check(sim.WriteBytes(path, offset, data))
}

// simulatedDomain is a record of the simulator.
type simulatedDomain struct {
	Spec     plugins.DomainSpec
	State    string
	Firmware plugins.Firmware
}

func (d simulatedDomain) volumes() map[string]string {
	paths := map[string]string{}
	for _, disk := range d.Spec.Disks {
		paths[disk.Name] = disk.Source.Path
	}
	return paths
}

func (d simulatedDomain) write(disk string, offset int64, data []byte) {
	simulator{}.writeVolume(d.volumes()[disk], offset, data)
}

func (d simulatedDomain) discard(disk string, r plugins.Range) {
	check(sim.Discard(d.volumes()[disk], r))
}

func (d simulatedDomain) look() view {
	v := newView(d.Spec.GenerationID)
	v.tpm = string(d.Firmware[api.FirmwareTPM].Content)
	for _, disk := range d.Spec.Disks {
		v.data[disk.Name] = simulator{}.readVolume(disk.Source.Path)
		v.disks[disk.Name] = device{address: d.Spec.Layout.Addresses[api.LayoutDisk+disk.Name], serial: disk.Serial}
	}
	for _, nic := range d.Spec.NICs {
		v.nics[nic.MAC] = device{address: d.Spec.Layout.Addresses[api.LayoutNIC+nic.MAC]}
	}
	return v
}
