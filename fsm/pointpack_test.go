package fsm_test

import (
	"fmt"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

func TestTheLargestPlanKeepsTheHardwareOfItsVMs(t *testing.T) {
	t.Parallel()
	_, west := shopInTheEast(t)
	var names []string
	for n := range api.PlanVMsMax {
		names = append(names, fmt.Sprint("db", n))
	}
	layout := api.DeviceLayout{Machine: api.MachineQ35, Addresses: map[string]string{}}
	for n := range api.DisksMax {
		layout.Addresses[fmt.Sprint("disk/data", n)] = fmt.Sprintf("pci %02x:00.0", n)
	}
	receipt := west.expect(api.GiB, names...)
	for i := range receipt.VMs {
		definition := &receipt.VMs[i].Definition
		definition.Hardware = &api.GuestHardware{GenerationID: definition.VM.ID, Layout: layout}
	}
	packed := fsm.AcceptPoint.Entry(receipt.Packed())
	if plain := fsm.AcceptPoint.Entry(receipt); len(plain.Body) <= fsm.EntrySizeMax || len(packed.Body) > fsm.EntrySizeMax {
		t.Fatalf("the entry has %d bytes, and %d when it is packed", len(plain.Body), len(packed.Body))
	}
	west.do(packed)
	backups := fsm.PointBackups(west.f.Read(), west.rep(), receipt.Number)
	if len(backups) != len(names) {
		t.Fatalf("the point has %d VMs", len(backups))
	}
	for _, b := range backups {
		h := fsm.BackupDefinitions.Get(west.f.Read(), b.Definition).Hardware
		if h == nil || h.GenerationID != b.VMID || !h.Layout.Equal(layout) {
			t.Fatalf("vm %s has %+v", b.VM, h)
		}
	}
}
