//go:build !linux

package cli

import (
	"errors"

	"github.com/spf13/cobra"
)

func (*networkOptions) localHost() (networkHost, error) {
	return nil, &usageError{err: errors.New("only the network of a Linux host can be managed; name a node of the cluster")}
}

func (*networkOptions) cancelCommand() *cobra.Command {
	return linuxOnly("cancel", "Revert an unconfirmed local change now")
}
