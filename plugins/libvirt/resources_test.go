package libvirt

import (
	"testing"
	"testing/fstest"

	"github.com/debvisor/debvisor/api"
)

func TestResourcesOfAKVMHost(t *testing.T) {
	t.Parallel()
	got, err := readResources(`<capabilities><host><topology><cells num='1'><cell id='1'>
		<memory unit='KiB'>8388608</memory>
		<pages unit='KiB' size='4'>1000</pages><pages unit='KiB' size='2048'>512</pages><pages unit='KiB' size='1048576'>2</pages>
		<cpus num='4'><cpu id='0' siblings='0,2'/><cpu id='1' siblings='1'/><cpu id='2' siblings='0,2'/><cpu id='3'/></cpus>
		</cell></cells></topology></host></capabilities>`, "kvm", fstest.MapFS{
		"sys/module/kvm_intel/parameters/nested": {Data: []byte("Y\n")},
		"proc/cpuinfo":                           {Data: []byte("address sizes\t: 52 bits physical, 57 bits virtual\n")},
	})
	want := api.NodeResources{Nested: "vmx", AddressBits: 48, NUMANodes: []api.NUMANode{
		{ID: 1, MemoryBytes: 8 * api.GiB, Pages2MiB: 512, Pages1GiB: 2, Cores: []api.CPUCore{{CPUs: []int{0, 2}}, {CPUs: []int{1}}}}}}
	if err != nil || !got.Equal(&want) {
		t.Errorf("got %+v: %v", got, err)
	}
}

func TestEmulatedGuestsGetNoMoreAddressBitsThanTheHostHas(t *testing.T) {
	t.Parallel()
	for cpuinfo, want := range map[string]int{
		"address sizes\t: 39 bits physical, 48 bits virtual\n": 39,
		"address sizes\t: 52 bits physical, 57 bits virtual\n": 46,
		"CPU architecture: 8\n":                                46,
	} {
		got, err := readResources("<capabilities/>", "qemu", fstest.MapFS{"proc/cpuinfo": {Data: []byte(cpuinfo)}})
		if err != nil || got.AddressBits != want {
			t.Errorf("%q: got %d bits, want %d: %v", cpuinfo, got.AddressBits, want, err)
		}
	}
}
