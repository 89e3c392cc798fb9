package mount

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
	"github.com/debvisor/debvisor/internal/lib/mounttable"
	"github.com/debvisor/debvisor/internal/service/share/lib/netmount"
)

const lookTimeout = time.Second

var errNotMounted = errors.New("it is not mounted")

// Report is a node's answer about a share.
type Report struct {
	api.MountStatus
	Obstacle string `json:"obstacle,omitzero"` // why the share must not be mounted at its mount point
}

// verify reads only the kernel's table, so it does not block while the server is down.
func (m *Mounter) verify(s Spec) error {
	table, err := mounttable.Read(m.Root)
	if err != nil {
		return err
	}
	entry := table.Of(s.Point)
	if entry.Point != s.Point {
		return errNotMounted
	}
	if !s.spelledAs(entry.Source) && !m.mountedByOwnUnit(s, entry) {
		return fmt.Errorf("%s has %s mounted instead of %s", s.Point, entry.Source, s.Source)
	}
	option, _ := netmount.Mount{Entry: entry}.UnsafeOption()
	if option != "" && s.Kind == api.KindPool {
		return fmt.Errorf("%s is mounted with the unsafe option %s, from /etc/fstab or /etc/nfsmount.conf", s.Point, option)
	}
	return nil
}

func (s Spec) spelledAs(source string) bool {
	have := strings.TrimSuffix(source, "/")
	want := strings.TrimSuffix(s.Source, "/")
	return have == want || s.smb() && strings.EqualFold(have, want)
}

// mountedByOwnUnit recognizes a share that the kernel lists under the server name of an earlier mount, or under the target of a
// symbolic link. A unit gets another source only after its former share was unmounted.
func (m *Mounter) mountedByOwnUnit(s Spec, entry mounttable.Entry) bool {
	return strings.HasPrefix(entry.Type, s.fileSystem()) && sourceOf(m.ownUnit(s.Point)) == s.Source
}

// status does not block.
func (m *Mounter) status(s Spec) api.MountStatus {
	status := api.MountStatus{Node: m.Node, State: api.MountFailed}
	err := m.verify(s)
	last := m.lastAttempt(s.Point)
	switch {
	case err == nil:
		status.State = api.MountMounted
		if last.err != nil && last.goal.sameMount(s) {
			status.Problem = "its new settings are not applied: " + last.err.Error()
		}
	case m.Runner == nil && errors.Is(err, errNotMounted):
		status.State = api.MountManual
		status.Problem = "mounting it automatically needs systemd, and host_commands = true in /etc/debvisor/agent.hcl"
		status.Steps = s.Steps()
	case m.Runner == nil:
		status.Problem = err.Error() + "; correct /etc/fstab, and mount it again once nothing uses it"
	case last.err != nil && last.goal.sameMount(s):
		status.Problem = last.err.Error()
	default:
		status.State = api.MountMounting
		status.Problem = "it is being mounted"
	}
	status.Problem = api.CleanText(status.Problem, api.TextLengthMax)
	return status
}

// Check refuses a share unless the kernel has it mounted at its place. It does not block.
func (m *Mounter) Check(s Spec) error {
	status := m.status(s)
	if status.State == api.MountMounted {
		return nil
	}
	err := api.Errorf(api.CodeUnavailable, "node %s cannot use %s: %s", m.Node, s.Source, status.Problem).On(s.Kind, s.Name)
	switch {
	case status.State != api.MountManual:
		return err
	case s.Kind == api.KindPool:
		return err.Do("[[for the manual steps, run: %s]]", cmdline.New("pool mounts %s", s.Name))
	}
	return err.Do("mount it by hand, or choose another node for the store with --node").
		Unless("node", "mount it by hand, or choose another node for the store")
}

// Inspect also looks into the mount point.
func (m *Mounter) Inspect(ctx context.Context, s Spec) Report {
	report := Report{MountStatus: m.status(s)}
	if report.State == api.MountMounted || m.ownUnit(s.Point) != "" {
		return report
	}
	if err := m.obstacle(ctx, s); err != nil {
		report.Obstacle = api.CleanText(err.Error(), api.TextLengthMax)
		report.MountStatus = api.MountStatus{Node: m.Node, State: api.MountFailed, Problem: report.Obstacle}
	}
	return report
}

// obstacle refuses a mount point at which the share would hide or replace something.
func (m *Mounter) obstacle(ctx context.Context, s Spec) error {
	if err := m.verify(s); !errors.Is(err, errNotMounted) {
		return err
	}
	unit := path.Join(unitDir, unitName(s.Point))
	if _, err := fs.Lstat(m.Root, unit); err == nil && m.ownUnit(s.Point) == "" {
		return fmt.Errorf("%s is not mounted, and belongs to the unit /%s, which this node did not create", s.Point, unit)
	}
	_, err := m.looks.Do(ctx, s.Point, lookTimeout, func() (struct{}, error) { return struct{}{}, m.requireEmpty(s.Point) })
	return err
}

func (m *Mounter) requireEmpty(point string) error {
	name := strings.TrimPrefix(point, "/")
	for dir := name; len(dir) > 1; dir = path.Dir(dir) {
		if _, err := fs.ReadLink(m.Root, dir); err == nil {
			return fmt.Errorf("the mount point %s leads through the symbolic link /%s", point, dir)
		}
	}
	entries, err := fs.ReadDir(m.Root, name)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case len(entries) > 0:
		return fmt.Errorf("the mount point %s is not empty, and the share would hide its files", point)
	}
	return err
}
