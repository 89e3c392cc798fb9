package probe

import (
	"cmp"
	"context"
	"errors"
	"os/exec"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const (
	smartInterval = 10 * time.Minute
	smartRetry    = time.Minute
	smartParallel = 16
	wakeInterval  = 24 * time.Hour // a disk in standby is read this often
	exitStandby   = 3              // as smartctl is told below
)

var (
	diskName   = lazy.Regexp(`^(sd[a-z]+|nvme\d+n\d+)$`)
	remoteDisk = lazy.Regexp(`/(session\d|rport-\d|nvme-fabrics/)`) // iSCSI, Fibre Channel, NVMe-oF

	virtualVendors = []string{"QEMU", "VMware", "VBOX", "Msft", "Google", "LIO-ORG", "Linux"}
)

// reading is the last result of smartctl for a disk.
type reading struct {
	disk   api.HardwareComponent
	readAt time.Time // zero: it has failed
	due    time.Time
	wear   wear
}

// physicalDisks omits virtual disks, LUNs of a SAN and removable media, which have no health of their own.
func (h *Host) physicalDisks() []string {
	fabrics := h.fabricPaths()
	return slices.DeleteFunc(h.list("sys/block"), func(name string) bool {
		dir := "sys/block/" + name
		return !diskName().MatchString(name) || remoteDisk().MatchString(h.link(dir)) || fabrics[name] != nil ||
			h.text(dir, "removable") == "1" || slices.Contains(virtualVendors, h.text(dir, "device/vendor"))
	})
}

func (h *Host) disks(ctx context.Context) (disks []api.HardwareComponent) {
	names := h.physicalDisks()
	identities := make([]string, len(names))
	readings := make([]reading, len(names))
	var group errgroup.Group
	group.SetLimit(smartParallel)
	for i, name := range names {
		identities[i] = name + "/" + h.text("sys/block", name, "diskseq") // a replacement often gets the same name
		group.Go(func() error {
			readings[i] = h.refresh(ctx, name, h.readings[identities[i]])
			return nil
		})
	}
	_ = group.Wait() // a failure is in its reading
	h.readings = map[string]reading{}
	for i, r := range readings {
		h.readings[identities[i]] = r
		disks = append(disks, r.disk)
	}
	return disks
}

func (h *Host) refresh(ctx context.Context, name string, last reading) reading {
	now := time.Now()
	if now.Before(last.due) {
		return last
	}
	args := []string{"--json", "--all", "--log=devstat", "/dev/" + name}
	maySleep := now.Sub(last.readAt) < wakeInterval
	if maySleep {
		args = slices.Insert(args, 0, "--nocheck=standby,3")
	}
	output, err := h.Run(ctx, "smartctl", args...) // it also fails when it has read a bad disk
	if errors.Is(err, exec.ErrNotFound) {
		err = errors.New("smartctl is missing; run on the host: apt install smartmontools")
	}
	smart := parseSMART(output)
	if maySleep && smart.Program.Exit == exitStandby {
		last.due = now.Add(smartInterval)
		return last
	}
	worn := smart.wearSince(last.wear)
	disk := smart.judge(name, worn, err)
	if state := h.text("sys/block", name, "device/state"); state == "offline" || state == "dead" {
		disk = verdict(api.ComponentDisk, name, "", []string{"the kernel has taken it offline"})
	}
	disk.Model = api.CleanText(cmp.Or(smart.Model, h.text("sys/block", name, "device/model")), api.NameLengthMax)
	disk.Serial = api.CleanText(cmp.Or(smart.Serial, last.disk.Serial), api.NameLengthMax)
	if disk.State == api.ConditionUnknown && worn.doubt == "" {
		return reading{disk: disk, due: now.Add(smartRetry), wear: worn}
	}
	return reading{disk: disk, readAt: now, due: now.Add(smartInterval), wear: worn}
}
