package libvirt_test

import (
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

func TestTuningThatAGuestCanSeeNeedsItsHardwareVersion(t *testing.T) {
	t.Parallel()
	spec := bareSpec()
	source := plugins.Source{Path: "/pool/disk", Format: api.FormatRaw}
	spec.Disks = []plugins.DiskSpec{{Name: "a", Source: source}, {Name: "b", Source: source, Bus: "scsi"}}
	spec.NICs = []plugins.NICSpec{{Bridge: "br0", MAC: "52:54:00:00:00:01"}}
	wantParts(t, definitionOf(t, spec), "!iothread", "!queues", "!freePageReporting")
	spec.Tuned = true
	wantParts(t, definitionOf(t, spec), "<iothreads>2<", `<driver iothread="1">`, `iothread="2"`, "!queues", "!freePageReporting")
	spec.HardwareVersion = api.HardwareVersionTuned
	wantParts(t, definitionOf(t, spec), `<driver queues="2">`, `freePageReporting="on"`)
	spec.NICs[0].Model = api.NICE1000
	spec.Dedicated.HugePageBytes = 2 * api.MiB
	wantParts(t, definitionOf(t, spec), "!queues", "!freePageReporting")
}

func TestOnlyFailedWritesToWritableDisksPauseAGuest(t *testing.T) {
	t.Parallel()
	spec := bareSpec()
	zvol := plugins.Source{Kind: plugins.SourceBlock, Path: "/dev/zvol/tank/a", Format: api.FormatRaw}
	spec.Disks = []plugins.DiskSpec{{Name: "a", Source: zvol}}
	wantParts(t, definitionOf(t, spec), ` error_policy="stop"`, `rerror_policy="report"`)
	spec.Disks[0].ReadOnly = true
	wantParts(t, definitionOf(t, spec), "!error_policy")
}
