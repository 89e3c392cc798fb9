package lab

import (
	"context"
	"os/exec"
	"strings"
)

// ToolGuest is the tiny guest with programs of this machine in /bin, kept in the user's cache directory.
// It has no disk: boot its kernel directly.
func ToolGuest(ctx context.Context, programs ...string) (Guest, error) {
	dir := cached("guest-" + strings.Join(programs, "-"))
	guest, err := guestOnce(ctx, dir, guestVersion(), func(ctx context.Context, work string, g Guest) error {
		root, err := unpackDebian(ctx, work)
		if err != nil {
			return err
		}
		initrd, err := packInitrd(root, guestInit, guestModules(), func(c *cpioWriter) error {
			if err := addAgent(c, root); err != nil {
				return err
			}
			return addPrograms(c, programs)
		})
		if err != nil {
			return err
		}
		return writeKernel(root, g, initrd)
	})
	guest.Disk = ""
	return guest, err
}

func addPrograms(c *cpioWriter, programs []string) error {
	a := &archive{cpio: c, has: map[string]bool{}}
	for _, name := range programs {
		path, err := exec.LookPath(name)
		if err != nil {
			return err
		}
		if err := a.program("bin/"+name, path); err != nil {
			return err
		}
	}
	return nil
}
