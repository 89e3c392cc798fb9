package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

const tunnelRetry = 2 * time.Second // between attempts to reach a booting guest

// route returns the arguments of ssh that lead to the guest, given the other options. Where the tunnel cannot be used, it jumps
// through the VM's node.
func (f *sshFlags) route(ctx context.Context, a *app, c *client.Client, row *vmRow, to guestAddress, options []string) ([]string, error) {
	if f.jump != "" {
		return f.jumpOptions(ctx, a, row, to, f.jump)
	}
	jump, jumpErr := jumpHost(ctx, c, row, to)
	if jumpErr == nil && jump == "" {
		return nil, nil
	}
	err := checkTunnel(ctx, c, row, to, options)
	if err == nil {
		return a.tunnelOptions(row)
	}
	a.notef("cannot connect through the cluster, so ssh needs a jump host: %s", api.AsError(err).Message)
	if jumpErr != nil {
		return nil, jumpErr
	}
	return f.jumpOptions(ctx, a, row, to, jump)
}

func (f *sshFlags) jumpOptions(ctx context.Context, a *app, row *vmRow, to guestAddress, jump string) ([]string, error) {
	if jump == "none" {
		return nil, nil
	}
	if !sshJumpPattern().MatchString(jump) {
		return nil, api.Invalid("jump", "invalid value %q", jump).Allow("[USER@]HOST[:PORT], or none")
	}
	if !f.print && a.booting(row) {
		awaitSSH(ctx, jump, to.Address)
	}
	return []string{"-J", jump}, nil
}

func (a *app) booting(row *vmRow) bool {
	return row.Instance != nil && a.now().Sub(row.Instance.StartedAt) < bootPeriod
}

// checkTunnel returns why the tunnel would not lead where ssh wants to go.
func checkTunnel(ctx context.Context, c *client.Client, row *vmRow, to guestAddress, options []string) error {
	if to.Network == "" {
		return api.Errorf(api.CodeConflict, "the cluster did not assign the address %s", to.Address)
	}
	target, err := c.SSHTarget(ctx, row.Tenant, row.Name)
	if err != nil {
		return err
	}
	if target.Address != to.Address.String() {
		return api.Errorf(api.CodeConflict, "the tunnel leads to %s, not to %s", target.Address, to.Address)
	}
	// #nosec G204 -- the user's own client, which only prints its settings; the session reports any error in them
	settings, _ := exec.CommandContext(ctx, "ssh", slices.Concat(options, []string{"-G", "--", target.Address})...).Output()
	for line := range strings.Lines(string(settings)) {
		if port, ok := strings.CutPrefix(strings.TrimSpace(line), "port "); ok && port != fmt.Sprint(api.SSHPort) {
			return api.Errorf(api.CodeConflict, "the tunnel leads to port %d, not to port %s", api.SSHPort, port)
		}
	}
	return nil
}

// tunnelOptions make ssh run this program for its connection. The key reaches it through the environment.
func (a *app) tunnelOptions(row *vmRow) ([]string, error) {
	program, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	words := []string{program, "vm", "ssh", row.Name, "--stdio", "--tenant", row.Tenant}
	if a.addr != "" {
		words = append(words, "--addr", a.addr)
	}
	if a.region != "" {
		words = append(words, "--region", a.region)
	}
	for i, word := range words {
		words[i] = proxyQuote(word)
	}
	return []string{"-o", "ProxyCommand=" + strings.Join(words, " ")}, nil
}

// proxyQuote makes one word of a ProxyCommand. ssh expands percent signs in it, and uses a shell except on Windows.
func proxyQuote(word string) string {
	word = strings.ReplaceAll(word, "%", "%%")
	if os.PathSeparator == '\\' {
		return `"` + word + `"`
	}
	return cmdline.Quote(word)
}

// relaySSH connects standard input and output to the guest's SSH server, until either side ends.
func (a *app) relaySSH(ctx context.Context, c *client.Client, name string) error {
	conn, err := a.openTunnel(ctx, c, name)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ended := make(chan error, 2)
	relay := func(to io.Writer, from io.Reader) {
		_, err := io.Copy(to, from)
		ended <- err
	}
	go relay(conn, a.in) // a read of standard input cannot be interrupted, so nothing waits for it
	go relay(a.out, conn)
	err = <-ended
	if client.ConsoleMoved(err) {
		return api.Errorf(api.CodeUnavailable, "vm %s has moved to another node", name).Do("log in again")
	}
	return err
}

// openTunnel waits for the SSH server of a guest that has just started.
func (a *app) openTunnel(ctx context.Context, c *client.Client, name string) (io.ReadWriteCloser, error) {
	deadline := time.Now().Add(sshAttempts * time.Second)
	for {
		conn, err := c.SSH(ctx, a.tenantName(), name)
		refusal, ok := errors.AsType[*api.Error](err)
		if !ok || refusal.Field != "port" || time.Now().After(deadline) {
			return conn, err
		}
		row, _, readErr := a.pollVM(ctx, c, a.tenantName(), name, client.ReadOptions{})
		if readErr != nil || !a.booting(row) {
			return nil, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(tunnelRetry):
		}
	}
}
