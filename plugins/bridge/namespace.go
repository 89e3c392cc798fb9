package bridge

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"github.com/vishvananda/netns"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
)

const (
	programTimeout = 30 * time.Second // for one run of nft
	complaintMax   = 300              // bytes of what it says about an error
)

// within runs f in the network namespace of this Network. What f starts stays
// there.
func (n *Network) within(f func() error) error {
	if !n.ns.IsOpen() {
		return f()
	}
	done := make(chan error, 1)
	go func() {
		// Never unlocked: the thread ends with this goroutine, and nobody else
		// wakes up in the namespace.
		runtime.LockOSThread()
		if err := netns.Set(n.ns); err != nil {
			done <- fmt.Errorf("enter the network namespace: %w", err)
			return
		}
		done <- f()
	}()
	return <-done
}

// find looks for a program where Debian installs it.
func find(program, debianPackage string) (string, error) {
	for _, dir := range []string{"/usr/sbin/", "/sbin/", "/usr/bin/", "/bin/"} {
		if info, err := os.Stat(dir + program); err == nil && info.Mode().IsRegular() {
			return dir + program, nil
		}
	}
	return "", api.Errorf(api.CodeUnavailable, "%s is not installed", program).Do("run: apt-get install %s", debianPackage)
}

// nft runs nft(8) with input on its standard input, and returns what it
// wrote.
func (n *Network) nft(ctx context.Context, input string, args ...string) (string, error) {
	program, err := find("nft", "nftables")
	if err != nil {
		return "", err
	}
	var out []byte
	err = n.within(func() (err error) {
		out, err = plugins.FeedProgram(ctx, programTimeout, input, program, args...)
		return err
	})
	if err != nil {
		return "", fmt.Errorf("%s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}
