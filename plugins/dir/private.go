package dir

import (
	"io/fs"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
)

// closeImages takes the images of a local pool from other users: a template holds the credentials of its VM, and QEMU's arguments
// show its path to everyone. Running guests keep their open files, and libvirt gives an image to QEMU's user at each start.
func (p *pool) closeImages(logger hclog.Logger) {
	if p.Shared {
		return
	}
	entries, _ := fs.ReadDir(p.root.FS(), imagesDir) // a pool may have no images
	for _, e := range entries {
		info, err := e.Info()
		if err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&^volumeMode == 0 {
			continue
		}
		if err := p.root.Chmod(filepath.Join(imagesDir, e.Name()), volumeMode); err != nil {
			logger.Debug("cannot make an image private", "pool", p.Name, "file", e.Name(), "error", err)
		}
	}
}
