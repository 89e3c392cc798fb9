//go:build !linux

package cli

import (
	"errors"
	"io"
)

func clusterOfBackup(io.Reader, string) (id string, _ error) {
	return "", errors.New("only debvisor for Linux can read the state of a cluster")
}
