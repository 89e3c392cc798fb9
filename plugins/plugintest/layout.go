package plugintest

import (
	"maps"
	"slices"
	"testing"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// restartWith starts the guest as a node does that has never run it, and returns its hardware.
func (s *updateSuite) restartWith(t *testing.T, layout api.DeviceLayout) api.GuestHardware {
	t.Helper()
	if _, err := s.h.Stop(t.Context(), s.spec.ID, 0); err != nil {
		t.Fatal(err)
	}
	if err := s.h.Remove(t.Context(), s.spec.ID); err != nil {
		t.Fatal(err)
	}
	s.spec.Layout = layout
	if err := s.h.Start(t.Context(), s.spec); err != nil {
		t.Fatal(err)
	}
	(&hypervisorSuite{Hypervisors{Ready: s.Ready}}).awaitReady(t, s.h, s.spec.ID)
	s.started = *find(t, s.h, s.spec.ID)
	return s.started.Hardware
}

func (s *updateSuite) addresses(t *testing.T) {
	s.started = *find(t, s.h, s.spec.ID)
	s.spec.NICs = []plugins.NICSpec{{Bridge: s.Bridges[0], MAC: "52:54:00:00:00:01"}, {Bridge: s.Bridges[0], MAC: "52:54:00:00:00:02"}}
	for _, name := range []string{"a", "b"} {
		for _, bus := range []string{"virtio", "scsi"} {
			s.spec.Disks = append(s.spec.Disks, plugins.DiskSpec{Name: bus + name, Source: s.Source(t, bus+name), Bus: bus, Cache: "writeback"})
		}
	}
	plugged := s.update(t).Hardware.Layout
	s.spec.Disks = slices.Clone(s.spec.Disks)
	s.spec.Disks[len(s.spec.Disks)-1].Name = "renamed"
	before := s.update(t).Hardware.Layout
	if got := before.Addresses["disk/renamed"]; got == "" || got != plugged.Addresses["disk/scsib"] {
		t.Errorf("a renamed disk has the address %q; before: %v", got, plugged.Addresses)
	}
	s.spec.NICs = s.spec.NICs[1:]
	s.spec.Disks = slices.DeleteFunc(s.spec.Disks, func(d plugins.DiskSpec) bool { return d.Name == "virtioa" || d.Name == "scsia" })
	want := maps.Clone(before.Addresses)
	for _, removed := range []string{"nic/52:54:00:00:00:01", "disk/virtioa", "disk/scsia"} {
		delete(want, removed)
	}
	if got := s.restartWith(t, before).Layout.Addresses; !maps.Equal(got, want) {
		t.Errorf("after a start without three devices, the addresses are %v, want %v", got, want)
	}
}

func (s *updateSuite) generation(t *testing.T) {
	s.spec.GenerationID = uuid.NewString()
	s.spec.KeptMachineVersion = "7.1"
	before := s.waits(t, "a generation ID", "generation_id").Hardware
	if before.GenerationID != "" {
		t.Errorf("the running guest has got the generation ID %s", before.GenerationID)
	}
	if got := s.restartWith(t, before.Layout); got.GenerationID != s.spec.GenerationID || got.MachineVersion != "7.1" {
		t.Errorf("the guest has %+v, want the generation ID %s and machine version 7.1", got, s.spec.GenerationID)
	}
	s.settled(t, "the same generation ID")
}
