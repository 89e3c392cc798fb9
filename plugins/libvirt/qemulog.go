package libvirt

import (
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const (
	qemuLogDir       = "/var/log/libvirt/qemu"
	qemuLogBytesMax  = 64 << 10 // that are read
	qemuLogErrorsMax = 3        // the first one is the cause, and the next ones name the device
)

// qemuLogLine matches a message of QEMU: its time, the program, a severity below that of an error, and the text.
var qemuLogLine = lazy.Regexp(`(?m)^\d{4}-\d\d-\d\dT\S+ \S+: (warning: |info: )?(.+)$`)

// qemuLog is a position in the log of a guest's QEMU. Only that log says why QEMU has refused a migration stream.
type qemuLog struct {
	path   string
	offset int64
}

// endOfQEMULog returns a position without errors if the log cannot be found.
func (h *Hypervisor) endOfQEMULog(domainName string) qemuLog {
	path, err := h.daemonPath(filepath.Join(qemuLogDir, filepath.Base(domainName)+".log"))
	if err != nil {
		return qemuLog{}
	}
	info, err := os.Stat(path)
	if err != nil {
		return qemuLog{}
	}
	return qemuLog{path: path, offset: info.Size()}
}

// errorsSince returns the first errors after the position. It omits their times, so that a repeated error has the same text.
func (l qemuLog) errorsSince() string {
	file, err := os.Open(l.path)
	if err != nil {
		return ""
	}
	defer func() { _ = file.Close() }()
	text, _ := io.ReadAll(io.NewSectionReader(file, l.offset, qemuLogBytesMax)) // a part is better than nothing
	var found []string
	for _, line := range qemuLogLine().FindAllStringSubmatch(string(text), -1) {
		if line[1] == "" && len(found) < qemuLogErrorsMax {
			found = append(found, line[2])
		}
	}
	return api.CleanText(strings.Join(found, "; "), api.TextLengthMax)
}
