// Command debvisor-vsphere reads vCenter and ESXi for "debvisor vsphere", which starts it.
package main

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"golang.org/x/term"

	"github.com/debvisor/debvisor/cmd/debvisor-vsphere/internal/vcenter"
)

func main() {
	if len(os.Args) > 1 || term.IsTerminal(int(os.Stdin.Fd())) {
		fmt.Fprintln(os.Stderr, "This program is not run directly. See: debvisor vsphere --help")
		os.Exit(2)
	}
	// It cleans up when its input ends, so it has to survive whatever ends its parent.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGHUP, syscall.SIGPIPE)
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	err := vcenter.Serve(ctx, os.Stdin, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "debvisor-vsphere:", err)
		os.Exit(1)
	}
}
