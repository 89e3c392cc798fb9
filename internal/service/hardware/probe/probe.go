// Package probe reads the health of a host's disks, arrays and bonds, and the encryption of its storage. It changes none of them.
package probe

import (
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// These keep a check within the size of a host report.
const (
	componentsMax   = 192
	detailLengthMax = 400
)

// Host is the machine to check. It is not safe for concurrent use.
type Host struct {
	Root fs.FS
	// Run returns the output of a program, also if it fails. It returns in bounded time, and is called concurrently.
	Run func(ctx context.Context, program string, args ...string) ([]byte, error)
	// StateDir records how many ports and paths each device had.
	StateDir string

	readings map[string]reading // by the identity of the disk
}

// Check returns the components that the host has, worst first.
func (h *Host) Check(ctx context.Context, uses []Use) []api.HardwareComponent {
	pools, members := h.zfsPools(ctx)
	all := slices.Concat(pools, h.arrays(), h.multipathMaps(ctx), h.nvmePaths(), h.bonds(), h.disks(ctx))
	h.addUses(all, uses, members)
	for i := range all {
		all[i].Detail = api.CleanText(all[i].Detail, detailLengthMax)
	}
	order := []string{api.ConditionFailing, api.ConditionUnknown, api.ConditionOK}
	slices.SortStableFunc(all, func(a, b api.HardwareComponent) int {
		return slices.Index(order, a.State) - slices.Index(order, b.State)
	})
	return all[:min(len(all), componentsMax)]
}

// text is empty for a file that cannot be read.
func (h *Host) text(parts ...string) string {
	raw, _ := fs.ReadFile(h.Root, path.Join(parts...))
	return strings.TrimSpace(string(raw))
}

// list is empty for a directory that does not exist.
func (h *Host) list(parts ...string) (names []string) {
	entries, _ := fs.ReadDir(h.Root, path.Join(parts...))
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// link is empty for a file that is not a symbolic link.
func (h *Host) link(parts ...string) string {
	target, _ := fs.ReadLink(h.Root, path.Join(parts...))
	return target
}

func unknown(kind, name string, why any) api.HardwareComponent {
	return api.HardwareComponent{Type: kind, Name: name, State: api.ConditionUnknown, Detail: fmt.Sprint(why)}
}

// verdict is a component that fails if it has problems.
func verdict(kind, name, healthy string, problems []string) api.HardwareComponent {
	if len(problems) == 0 {
		return api.HardwareComponent{Type: kind, Name: name, State: api.ConditionOK, Detail: healthy}
	}
	return api.HardwareComponent{Type: kind, Name: name, State: api.ConditionFailing, Detail: strings.Join(problems, ", ")}
}
