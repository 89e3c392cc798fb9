package cluster

import (
	"io/fs"
	"strings"
	"syscall"
	"testing"

	bbolterrors "go.etcd.io/bbolt/errors"
)

func TestOnlyDamageLeadsToTheAdviceToReset(t *testing.T) {
	t.Parallel()
	for cause, advice := range map[error]string{
		bbolterrors.ErrTimeout: "another process",
		syscall.EACCES:         "the agent's user",
		syscall.EPERM:          "the agent's user",
		syscall.EMFILE:         "open files",
		syscall.ENOMEM:         "free memory",
		syscall.ENOSPC:         "free space",
		bbolterrors.ErrInvalid: "reset",
	} {
		text := damaged(&dataDir{path: "/data"}, &fs.PathError{Op: "open", Path: fileStable, Err: cause}).Error()
		if !strings.Contains(text, advice) || advice != "reset" && strings.Contains(text, "reset") {
			t.Errorf("%v: got %q, want only advice with %q", cause, text, advice)
		}
	}
}
