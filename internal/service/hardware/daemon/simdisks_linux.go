package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/atomicfile"
	"github.com/debvisor/debvisor/internal/service/hardware/lib/hostdisk"
)

// simulatedDisks are a system disk, two blank disks and one with a file system. They are stored in a file once they change.
type simulatedDisks struct{ node, file string }

func (s simulatedDisks) List(context.Context) (disks []hostdisk.Disk, _ error) {
	raw, err := os.ReadFile(s.file)
	if err == nil {
		err = json.Unmarshal(raw, &disks)
	}
	if !errors.Is(err, fs.ErrNotExist) {
		return disks, err
	}
	disks = []hostdisk.Disk{{Use: hostdisk.System, Reason: "mounted at /", Locked: true}, {Use: hostdisk.Blank}, {Use: hostdisk.Blank},
		{Use: hostdisk.Foreign, Reason: "contains ext4"}}
	for i := range disks {
		disks[i].Device = fmt.Sprintf("/dev/sd%c", 'a'+i)
		disks[i].Serial = fmt.Sprintf("SIM-%s-%c", strings.ToUpper(s.node), 'A'+i)
		disks[i].Model = "Simulated disk"
		disks[i].SizeBytes = 1 << 40
	}
	return disks, nil
}

func (s simulatedDisks) CheckPool(ctx context.Context, pool *api.Pool, chosen []hostdisk.Disk) error {
	all, err := s.List(ctx)
	if err != nil {
		return err
	}
	exists := slices.ContainsFunc(all, func(d hostdisk.Disk) bool { return d.Holds(pool) })
	for _, d := range chosen {
		switch {
		case d.Holds(pool):
		case d.Use != hostdisk.Blank:
			return d.NotBlank()
		case exists:
			return hostdisk.PoolExists(pool)
		}
	}
	return nil
}

func (s simulatedDisks) SetUpPool(ctx context.Context, pool *api.Pool, serials []string) error {
	return s.write(ctx, serials, hostdisk.Foreign, "contains LVM", pool.ID)
}

func (s simulatedDisks) Wipe(ctx context.Context, serial string) error {
	return s.write(ctx, []string{serial}, hostdisk.Blank, "")
}

func (s simulatedDisks) write(ctx context.Context, serials []string, use, reason string, labels ...string) error {
	disks, err := s.List(ctx)
	if err != nil {
		return err
	}
	for i := range disks {
		if d := &disks[i]; slices.Contains(serials, d.Serial) {
			d.Use = use
			d.Reason = reason
			d.Labels = labels
		}
	}
	raw, err := json.Marshal(disks)
	if err != nil {
		return err
	}
	return atomicfile.Write(s.file, raw, 0o600)
}
