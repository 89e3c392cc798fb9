package rbd

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// Bounds of one run of a program.
const (
	askTimeout   = 2 * time.Minute
	cleanTimeout = time.Minute // to take away what was begun in vain
)

// rbd asks Ceph about images.
func (p *pool) rbd(ctx context.Context, args ...string) ([]byte, error) {
	return p.run(ctx, askTimeout, p.s.config.RBD, "rbd", args...)
}

func (p *pool) ceph(ctx context.Context, args ...string) ([]byte, error) {
	return p.run(ctx, askTimeout, p.s.config.Ceph, "ceph", args...)
}

// Commands returns a function that runs the program ceph as the user of an rbd pool, and keeps its configuration files in dir.
// A command that the user may not run fails with api.CodeForbidden, and one that Ceph refuses as unsafe with api.CodeConflict.
func Commands(dir string) func(ctx context.Context, of *api.Pool, args ...string) ([]byte, error) {
	s := &Storage{config: Config{Dir: dir}}
	return func(ctx context.Context, of *api.Pool, args ...string) ([]byte, error) {
		p, err := s.open(ctx, plugins.PoolSpec{Name: of.Name, RBD: of.RBD})
		if err != nil {
			return nil, err
		}
		out, err := p.execute(ctx, askTimeout, "", "ceph", args...)
		if text := plugins.Complaint(err); strings.HasPrefix(text, "Error EACCES") { // foreign text: ceph; a wrong key has the same status
			return nil, api.Errorf(api.CodeForbidden, "%s", text).On(api.KindPool, p.Name)
		}
		return out, p.explain(err)
	}
}

func (p *pool) run(ctx context.Context, limit time.Duration, path, program string, args ...string) ([]byte, error) {
	out, err := p.execute(ctx, limit, path, program, args...)
	return out, p.explain(err)
}

func (p *pool) execute(ctx context.Context, limit time.Duration, path, program string, args ...string) ([]byte, error) {
	if path == "" {
		found, err := exec.LookPath(program)
		if err != nil {
			return nil, api.Errorf(api.CodeUnavailable, "%s is not installed on this node", program).On(api.KindPool, p.Name).
				Do("install the Debian packages ceph-common and qemu-block-extra")
		}
		path = found
	}
	return plugins.RunProgram(ctx, limit, nil, path, append(p.accessArgs(), args...)...)
}

func (p *pool) accessArgs() []string {
	access := []string{"--conf", p.access.Config}
	if p.access.User != "" {
		access = append(access, "--id", p.access.User)
	}
	return access
}

// explain turns the status of a program, which is a number of errno, into an
// error for people.
func (p *pool) explain(err error) error {
	on := func(code api.Code, format string, args ...any) *api.Error {
		return api.Errorf(code, format, args...).On(api.KindPool, p.Name)
	}
	silent := func(text string) error {
		return on(api.CodeUnavailable, "Ceph is not responding at %s%s", p.host(), text).Do("run: ceph -s; the pool's monitors are %s",
			p.access.Monitors)
	}
	if errors.Is(err, context.DeadlineExceeded) {
		return silent("")
	}
	said, ok := errors.AsType[*plugins.ProgramError](err)
	if !ok {
		return err
	}
	text := api.CleanText(said.Text, api.TextLengthMax)
	switch number := syscall.Errno(max(said.Exit, 0)); {
	case number == syscall.ENOENT && (strings.Contains(said.Text, "opening pool") || strings.Contains(said.Text, "namespace")):
		return on(api.CodeUnavailable, "Ceph has no pool %s: %s", p.in, text).
			Do("create it: ceph osd pool create %s; rbd pool init %s; and rbd namespace create if the pool uses a namespace", p.RBD.CephPool,
				p.RBD.CephPool)
	case number == syscall.ENOENT:
		return on(api.CodeNotFound, "%s", text)
	case number == syscall.EEXIST || number == syscall.EBUSY || number == syscall.ENOTEMPTY:
		return on(api.CodeConflict, "%s", text)
	case number == syscall.ENOSPC || number == syscall.EDQUOT || strings.Contains(said.Text, "No space left"):
		return on(api.CodeLimit, "Ceph is full: %s", text).Do("free space, add disks to Ceph, or use another pool")
	case strings.Contains(said.Text, "RADOS timed out"): // foreign text: ceph; its status is 1, which is also EPERM
		return silent("")
	case number == syscall.EACCES || number == syscall.EPERM || strings.Contains(said.Text, "RADOS permission"):
		return on(api.CodeUnavailable, "Ceph denied client.%s access to the cluster or to pool %s: %s", p.access.User, p.in, text).
			Do("check its capabilities: ceph auth get client.%s; it needs profile rbd on the monitors and on the pool", p.access.User)
	case number == syscall.ETIMEDOUT || said.Exit < 0 || strings.Contains(said.Text, "connect to the cluster") || strings.Contains(said.Text, "error connecting"):
		return silent(": " + text)
	}
	return fmt.Errorf("pool %s: %w", p.Name, err)
}

// bytesArg is a size for rbd.
func bytesArg(n int64) string { return strconv.FormatInt(n, 10) + "B" }
