package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/vnc"
)

func screenshotCommand(a *app) *cobra.Command {
	var file string
	cmd := &cobra.Command{
		Use: "screenshot NAME --out FILE.png", Short: "Save a screenshot of a VM's display",
		Example: "  debvisor vm screenshot web --out web.png\n  debvisor vm screenshot web --out - | display",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			picture, err := c.Screenshot(ctx, a.tenantName(), args[0])
			if err != nil {
				return err
			}
			if file == "-" {
				_, err := a.out.Write(picture)
				return err
			}
			if err := os.WriteFile(file, picture, 0o600); err != nil {
				return fmt.Errorf("save the screenshot: %w", err)
			}
			a.notef("%s: %s", clean(file), api.FormatSize(int64(len(picture))))
			return nil
		}),
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", "PNG file to write, or - for standard output")
	requiredOutForFlag(cmd, "file")
	_ = cmd.MarkFlagFilename("file", "png")
	return cmd
}

func logCommand(a *app) *cobra.Command {
	var q api.LogQuery
	var since string
	cmd := &cobra.Command{
		Use: "log NAME", Short: "Show or search a VM's serial console log",
		Long: `Shows the last lines of a VM's serial console log, even if the VM is stopped.
--grep filters them with an RE2 regular expression. The node keeps the last
1 to 4 MiB of each VM's output.`,
		Example: "  debvisor vm log web --tail 20\n  debvisor vm log web --since 10m --grep '(?i)error|panic'",
		Args:    exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) (err error) {
			if q.Since, err = sinceFlag(since, a.wallNow()); err != nil {
				return err
			}
			log, err := c.ConsoleLog(ctx, a.tenantName(), args[0], q)
			if err != nil {
				return err
			}
			if a.structured() {
				return a.emit(log)
			}
			for _, line := range log.Lines {
				if a.terminal { // what a guest prints must not steer the terminal
					line = clean(line)
				}
				a.printf("%s\n", line)
			}
			if log.Truncated {
				a.notef("older lines match too: see more with --tail (at most %d)", api.LogLinesMax)
			}
			return nil
		}),
	}
	cmd.Flags().IntVar(&q.Tail, "tail", api.LogLinesDefault, "show the last N lines")
	cmd.Flags().StringVar(&since, "since", "", "show output since this duration ago or time, e.g. 10m or 2026-01-31T08:00:00Z")
	cmd.Flags().StringVar(&q.Grep, "grep", "", "show only lines that match this regular expression")
	return cmd
}

// sinceFlag reads a moment, or how long ago it was; empty is no time.
func sinceFlag(text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	text = pointArg(text)
	if ago, err := time.ParseDuration(text); err == nil && ago >= 0 {
		return now.Add(-ago).UTC(), nil
	}
	at, err := time.Parse(time.RFC3339, text)
	if err != nil || at.Year() < 1970 {
		return at, &usageError{err: api.Invalid("--since", "invalid value %.64q", text).
			Allow("a duration, e.g. 90s, 10m or 2h, or a time, e.g. 2026-01-31T08:00:00Z")}
	}
	return at, nil
}

// serveDisplay joins VNC viewers of this machine with the display of a VM until
// ctx ends.
func (a *app) serveDisplay(ctx context.Context, c *client.Client, name, listen string) error {
	first, err := c.Display(ctx, a.tenantName(), name) // says now what would fail later
	if err != nil {
		return err
	}
	_ = first.Close()
	listener, err := listenForViewers(ctx, listen)
	if err != nil {
		return err
	}
	proxy := &vnc.Proxy{Open: func() (io.ReadWriteCloser, error) { return c.Display(ctx, a.tenantName(), name) }, Notef: a.notef}
	address := listener.Addr().String()
	if listener.Addr().Network() == "tcp" {
		proxy.Password = vnc.NewPassword()
		a.printf("%s\npassword: %s\n", "vnc://"+address, proxy.Password)
	} else {
		a.printf("unix:%s\n", clean(address))
	}
	a.notef("serving the display of vm %s; press Ctrl-C to stop", clean(name))
	return proxy.Serve(ctx, listener)
}

// listenForViewers listens where nobody outside this machine can connect to.
func listenForViewers(ctx context.Context, listen string) (net.Listener, error) {
	if path, ok := strings.CutPrefix(listen, "unix:"); ok {
		return listenPrivate(ctx, path)
	}
	wrong := func() error {
		return api.Invalid("listen", "invalid value %.128q", listen).Allow("a loopback address, e.g. 127.0.0.1:5901, or unix:PATH").
			Do("to connect from another host, forward the port with ssh -L")
	}
	host, _, err := net.SplitHostPort(listen)
	if err != nil {
		return nil, wrong()
	}
	if ip := net.ParseIP(host); host != "localhost" && (ip == nil || !ip.IsLoopback()) {
		return nil, wrong()
	}
	listener, err := (&net.ListenConfig{}).Listen(ctx, "tcp", listen)
	if err != nil {
		return nil, fmt.Errorf("listen for viewers: %w", err)
	}
	return listener, nil
}

// listenPrivate makes a socket that only this user can connect to: it is made
// in a directory of its own, and moved into place when its mode is right.
func listenPrivate(ctx context.Context, path string) (net.Listener, error) {
	if _, err := os.Lstat(path); err == nil {
		return nil, api.Invalid("listen", "%s already exists", clean(path)).Do("remove it, or choose another path")
	}
	dir, err := os.MkdirTemp(filepath.Dir(path), ".debvisor")
	if err != nil {
		return nil, fmt.Errorf("listen for viewers: %w", err)
	}
	defer os.Remove(dir)
	hidden := filepath.Join(dir, "s")
	listener, err := (&net.ListenConfig{}).Listen(ctx, "unix", hidden)
	if err != nil {
		return nil, fmt.Errorf("listen for viewers: %w", err)
	}
	listener.(*net.UnixListener).SetUnlinkOnClose(false) // it would look under the old name
	err = os.Chmod(hidden, 0o600)
	if err == nil {
		err = os.Rename(hidden, path)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("listen for viewers: %w", err), listener.Close(), os.Remove(hidden))
	}
	return &privateListener{Listener: listener, path: path}, nil
}

// privateListener takes its file away.
type privateListener struct {
	net.Listener
	path string
}

// Addr implements net.Listener.
func (p *privateListener) Addr() net.Addr { return &net.UnixAddr{Name: p.path, Net: "unix"} }

// Close implements net.Listener.
func (p *privateListener) Close() error {
	return errors.Join(p.Listener.Close(), os.Remove(p.path))
}

// drawDisplay shows the display of a VM in the terminal, and types into it, until
// Ctrl-].
func (a *app) drawDisplay(ctx context.Context, c *client.Client, name string) error {
	if !a.asking || !a.terminal {
		return api.Invalid("--draw", "needs a terminal").Do("use --vnc with a VNC viewer instead, or run: debvisor vm screenshot %s -f FILE.png",
			clean(name))
	}
	display, err := c.Display(ctx, a.tenantName(), name)
	if err != nil {
		return err
	}
	defer display.Close()
	terminal, ok := a.out.(*os.File)
	if !ok {
		return api.Invalid("--draw", "needs a terminal")
	}
	restore, err := rawTerminal(a.in.(*os.File))
	if err != nil {
		return err
	}
	defer restore()
	_, _ = io.WriteString(a.out, "\x1b[?1049h\x1b[?25l") // another screen, without a cursor
	defer func() { _, _ = io.WriteString(a.out, "\x1b[0m\x1b[?25h\x1b[?1049l") }()
	v := vnc.View{Out: a.out, In: a.in, Words: fmt.Sprintf("vm %s: press Ctrl-] to exit", clean(name)), Size: func() (int, int) {
		columns, rows, err := term.GetSize(int(terminal.Fd()))
		if err != nil {
			return 80, 24
		}
		return columns, rows
	}}
	return v.Run(ctx, display)
}
