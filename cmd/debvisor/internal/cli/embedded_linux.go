package cli

import (
	"bytes"
	"compress/gzip"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api/panel"
	"github.com/debvisor/debvisor/ha/guardian"
)

//go:embed all:embedded
var embedded embed.FS

const (
	embeddedSupervisor = "embedded/supervisor.gz"
	embeddedMax        = 32 << 20 // bytes of the program
	supervisorProgram  = "debvisor-supervisor"
)

// errNotEmbedded says that this binary was built without the supervisor's program.
var errNotEmbedded = errors.New("this binary was not built with make, so it does not include the standalone supervisor")

// missingParts names what make build embeds and a plain go build or go install does not.
func missingParts() (missing []string) {
	if !panel.Built() {
		missing = append(missing, "the web panel")
	}
	if _, err := fs.Stat(embedded, embeddedSupervisor); err != nil {
		missing = append(missing, "the standalone supervisor (failover works, but locks more memory)")
	}
	return missing
}

// becomeSupervisor puts the supervisor's own program in the place of this one, under the
// same number. The program lies in memory, so that no disk can hold it up. It returns only
// when that is not possible.
func becomeSupervisor(s guardian.Settings, env []string) error {
	settings, err := json.Marshal(s)
	if err != nil {
		return err
	}
	return execEmbedded([]string{supervisorProgram, string(settings)}, env)
}

func execEmbedded(argv, env []string) error {
	packed, err := embedded.ReadFile(embeddedSupervisor)
	if errors.Is(err, fs.ErrNotExist) {
		return errNotEmbedded
	}
	if err != nil {
		return err
	}
	program, err := gzip.NewReader(bytes.NewReader(packed))
	if err != nil {
		return fmt.Errorf("unpack the supervisor: %w", err)
	}
	fd, err := unix.MemfdCreate(supervisorProgram, unix.MFD_CLOEXEC|unix.MFD_EXEC)
	if errors.Is(err, unix.EINVAL) { // before Linux 6.3 all of them can be executed
		fd, err = unix.MemfdCreate(supervisorProgram, unix.MFD_CLOEXEC)
	}
	if err != nil {
		return fmt.Errorf("allocate memory for the supervisor: %w", err)
	}
	f := os.NewFile(uintptr(fd), supervisorProgram)
	defer func() { _ = f.Close() }()
	if _, err := io.Copy(f, io.LimitReader(program, embeddedMax)); err != nil {
		return fmt.Errorf("unpack the supervisor: %w", err)
	}
	return fmt.Errorf("start the supervisor: %w", unix.Exec(fmt.Sprintf("/proc/self/fd/%d", fd), argv, env))
}
