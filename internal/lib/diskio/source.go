package diskio

import (
	"io/fs"
	"os"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

// QCOW2At is the source of the qcow2 image in a file or on a block device. QEMU needs to be told which of the two it is.
func QCOW2At(path string) plugins.Source {
	source := plugins.Source{Path: path, Format: api.FormatQCOW2}
	if info, err := os.Stat(path); err == nil && info.Mode().Type() == fs.ModeDevice {
		source.Kind = plugins.SourceBlock
	}
	return source
}
