package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
)

// PowerOn starts a node again whose processes were all killed, as a host that has its power
// back. Its files are there, and what lay in memory is forgotten.
func (n *Node) PowerOn(ctx context.Context) error {
	if err := n.stop(); err != nil {
		return err
	}
	run := filepath.Join(n.Dir, "run")
	if err := errors.Join(os.RemoveAll(run), os.Mkdir(run, 0o755)); err != nil {
		return fmt.Errorf("forget what %s had in memory: %w", n.Name, err)
	}
	if err := n.spawn(nil); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return n.Restart(ctx)
}

// Reinstall ends the node's guests, and starts it again without anything that libvirt has stored.
func (n *Node) Reinstall(ctx context.Context) error {
	if err := n.stop(); err != nil {
		return err
	}
	for _, dir := range []string{"etc", "lib"} {
		if err := os.RemoveAll(filepath.Join(n.Dir, dir)); err != nil {
			return fmt.Errorf("wipe %s: %w", n.Name, err)
		}
	}
	if err := n.writeFiles(); err != nil {
		return err
	}
	return n.PowerOn(ctx)
}
