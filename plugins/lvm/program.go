package lvm

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Bounds of one run of lvm.
const (
	readTimeout   = 2 * time.Minute // it waits for those that change the volume group
	changeTimeout = 10 * time.Minute
)

// read asks lvm something.
func (p *pool) read(ctx context.Context, command string, args ...string) ([]byte, error) {
	return p.run(ctx, readTimeout, command, args...)
}

// change lets lvm change the volume group. It is begun only while ctx lasts, and
// never ended in the middle: a device that is suspended at that moment would
// stay so.
func (p *pool) change(ctx context.Context, command string, args ...string) error {
	if err := ctx.Err(); err != nil && command != "lvremove" { // what is to go goes
		return err
	}
	_, err := p.run(context.WithoutCancel(ctx), changeTimeout, command, append([]string{"-qq"}, args...)...)
	return err
}

func (p *pool) run(ctx context.Context, limit time.Duration, command string, args ...string) ([]byte, error) {
	path := p.s.config.LVM
	if path == "" {
		found, err := exec.LookPath("lvm")
		if err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "lvm is not installed on this node").On(api.KindPool, p.Name).
				Do("install the Debian packages lvm2 and thin-provisioning-tools")
		}
		path = found
	}
	// lvm heeds SIGINT while it waits for others, and not while it changes the
	// volume group: it has that locked until it is done, and readers wait.
	out, err := plugins.AskProgram(ctx, limit, path, append([]string{command}, args...)...)
	return out, p.explain(err)
}

// explain turns what lvm complains of into an error for people: its status is
// always 5.
func (p *pool) explain(err error) error {
	said, ok := errors.AsType[*plugins.ProgramError](err)
	if !ok {
		return err
	}
	text := api.CleanText(said.Text, api.TextLengthMax)
	on := func(code api.Code, format string, args ...any) *api.Error {
		return api.Errorf(code, format, args...).On(api.KindPool, p.Name)
	}
	says := func(words ...string) bool {
		for _, w := range words {
			if strings.Contains(said.Text, w) {
				return true
			}
		}
		return false
	}
	switch {
	case says("Volume group \"" + p.group + "\" not found"):
		return on(api.CodeUnavailable, "this node has no volume group %s", p.group).
			Do("attach or unlock its disks; if it is new, create it: vgcreate %s DEVICE; or remove the node from the pool's nodes", p.group)
	case says("Failed to find logical volume", "not found in volume group"):
		return on(api.CodeNotFound, "%s", text)
	case says("already exists"):
		return on(api.CodeConflict, "%s", text)
	case says("in use", "is used by another device"):
		return on(api.CodeConflict, "%s", text).Do("stop the process that has the device open (see lsof)")
	case says("nsufficient free space", "reached threshold", "No space left", "out of data space", "out of metadata space"):
		return on(api.CodeLimit, "the thin pool is full: %s", text).Do("extend it: lvextend -l +100%%FREE %s/%s; or free space", p.group, p.thin)
	case says("thin_check", "dm-thin", "Required device-mapper target", "/dev/mapper/control"):
		return on(api.CodeUnavailable, "this node cannot run thin pools: %s", text).Do("install thin-provisioning-tools, and a kernel with device-mapper: modprobe dm-thin-pool dm-snapshot")
	}
	return fmt.Errorf("pool %s: %w", p.Name, err)
}

// bytesArg is a size for lvm, which rounds it up to whole extents.
func bytesArg(n int64) string { return strconv.FormatInt(n, 10) + "b" }
