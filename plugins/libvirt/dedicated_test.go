package libvirt_test

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

func bareSpec() plugins.DomainSpec {
	return plugins.DomainSpec{ID: "11111111-1111-4111-8111-111111111111", Name: "default.web", ClusterID: "c", CPUs: 2, MemoryBytes: api.GiB}
}

func definitionOf(t *testing.T, spec plugins.DomainSpec) string {
	t.Helper()
	text, err := libvirt.Render(spec, "qemu")
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// wantParts checks that a text has the parts, and lacks those that begin with "!".
func wantParts(t testing.TB, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if part, absent := strings.CutPrefix(part, "!"); strings.Contains(text, part) == absent {
			t.Errorf("%s: want present %v in %s", part, !absent, text)
		}
	}
}

func TestDedicatedResourcesAreReplacedOnArrival(t *testing.T) {
	t.Parallel()
	spec := bareSpec()
	spec.Dedicated = plugins.Dedicated{HugePageBytes: 2 * api.MiB, CPUs: []int{4, 5}, NUMANode: 1, SharedCPUs: []int{7, 0, 1, 2}}
	text := definitionOf(t, spec)
	wantParts(t, text, `<page size="2048">`, `vcpu="1" cpuset="5"`, `mode="strict" nodeset="1"`, `cpuset="0-2,7"`)
	text = strings.Replace(text, "</cputune>", `<emulatorpin cpuset="7"/></cputune>`, 1)
	text = strings.Replace(text, "</cpu>", `<maxphysaddr mode="emulate" bits="42"/></cpu>`, 1)
	for _, c := range []struct {
		here plugins.Dedicated
		want []string
	}{
		{plugins.Dedicated{}, []string{"!cpuset", "!numatune", "!<hugepages", "memfd", `bits="42"`}},
		{plugins.Dedicated{HugePageBytes: api.GiB, CPUs: []int{8, 9}, SharedCPUs: []int{3}},
			[]string{`size="1048576"`, `!"2048"`, `vcpu="1" cpuset="9"`, `!cpuset="5"`, `nodeset="0"`, `cpuset="3"`, "!emulatorpin"}},
	} {
		got, err := libvirt.Rewrite(plugins.Arrival{ID: spec.ID, ClusterID: spec.ClusterID, Dedicated: c.here}, "/state", "", text)
		if err != nil {
			t.Fatal(err)
		}
		wantParts(t, got, c.want...)
	}
}

// Running guests carry this sum, and another one would show as a pending change.
func TestTheCPUKeepsTheSumOfReleasedVersions(t *testing.T) {
	t.Parallel()
	sum := sha256.Sum256([]byte(`{"Model":"","Require":null,"Disable":null}`))
	before := plugins.LastingOf(bareSpec())
	if !slices.Contains(before, plugins.Lasting{Field: "cpu_model", Value: api.CPUHost, Sum: hex.EncodeToString(sum[:8])}) {
		t.Errorf("got %+v", before)
	}
	for _, cpu := range []plugins.CPUSpec{{Nested: true}, {AddressBits: 42}} {
		spec := bareSpec()
		spec.CPU = cpu
		if slices.Equal(before, plugins.LastingOf(spec)) {
			t.Errorf("%+v does not wait for a restart", cpu)
		}
	}
}
