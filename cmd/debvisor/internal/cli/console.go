package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/cmd/debvisor/internal/vnc"
)

const (
	consoleHistory = 64 << 10 // bytes of output in which --until is looked for
)

// consoleOptions is how a console is used.
type consoleOptions struct {
	replay  bool
	noInput bool
	until   string
	timeout time.Duration
	vnc     bool
	listen  string // of the proxy for a VNC viewer
	draw    bool   // the display in the terminal
}

func consoleCommand(a *app) *cobra.Command {
	var o consoleOptions
	cmd := &cobra.Command{
		Use: "console NAME", Short: "Open a VM's serial console or VNC display",
		Long: `Opens the serial console of a VM. Press Ctrl-] to exit. Without a terminal, it
connects standard input and output to the console until either side closes. If
the VM migrates, the console reconnects.

--vnc runs a local proxy that connects VNC viewers to the VM's display, until
you press Ctrl-C. On a TCP port, viewers must enter the password that it prints.
A Unix socket is accessible only to you.

--draw renders the display in the terminal, at two pixels per character, and
sends keystrokes to the guest. Press Ctrl-] to exit.`,
		Example: "  debvisor vm console web\n  debvisor vm console web --replay --no-input --until 'login:' --timeout 2m\n" +
			"  debvisor vm console web --vnc\n  debvisor vm console web --draw\n  debvisor vm console web --vnc --listen unix:/run/user/1000/web.sock",
		Args: exactly("NAME"), ValidArgsFunction: a.completeArgs(vms()),
		RunE: a.with(func(ctx context.Context, c *client.Client, args []string) error {
			ctx, cancel := o.within(ctx)
			defer cancel()
			if o.draw {
				return a.drawDisplay(ctx, c, args[0])
			}
			if o.vnc {
				return a.serveDisplay(ctx, c, args[0], o.listen)
			}
			conn, err := openMoving(ctx, a.notef, func(again bool) (io.ReadWriteCloser, error) {
				// The log of the other node begins with the guest's arrival there:
				// shown from its beginning, nothing is missed.
				return c.Console(ctx, a.tenantName(), args[0], o.replay || again)
			})
			if err != nil {
				return err
			}
			return a.console(ctx, conn, args[0], o)
		}),
	}
	o.flags(cmd)
	f := cmd.Flags()
	f.BoolVar(&o.vnc, "vnc", false, "run a local proxy for a VNC viewer")
	f.BoolVar(&o.draw, "draw", false, "render the display in this terminal; requires 24-bit color")
	f.StringVar(&o.listen, "listen", "127.0.0.1:0", "address of the --vnc proxy: a loopback HOST:PORT, or unix:PATH")
	return cmd
}

// flags are those of every serial console.
func (o *consoleOptions) flags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&o.replay, "replay", false, "show the saved console log first")
	f.BoolVar(&o.noInput, "no-input", false, "read-only: send no input to the guest")
	f.StringVar(&o.until, "until", "", "exit when the guest prints this text")
	f.DurationVar(&o.timeout, "timeout", 0, "exit after this duration; with --until, exit with an error (default: no timeout)")
}

// within ends with ctx, and when the user's time is over. The function has to be called.
func (o *consoleOptions) within(ctx context.Context) (context.Context, context.CancelFunc) {
	if o.timeout > 0 {
		return context.WithTimeoutCause(ctx, o.timeout, errConsoleTimeout)
	}
	return context.WithCancel(ctx)
}

var errConsoleTimeout = errors.New("timed out")

// console copies both ways until the guest, the user, the text or the time
// ends it.
func (a *app) console(ctx context.Context, conn io.ReadWriteCloser, name string, o consoleOptions) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	interactive := a.asking && !o.noInput
	if interactive {
		restore, err := rawTerminal(a.in.(*os.File))
		if err != nil {
			return err
		}
		defer restore()
		a.notef("connected to the console of vm %s; press Ctrl-] to exit\r", clean(name))
	}
	left := make(chan error, 1)
	if !o.noInput {
		// This goroutine ends with the process: a read from a terminal cannot
		// be called off.
		go func() { left <- typeInto(conn, a.in, interactive) }()
	}
	seen := make(chan error, 1)
	go func() { seen <- a.copyConsole(conn, o.until) }()
	for {
		select {
		case err := <-left:
			if interactive || err != nil {
				return err
			}
			left = nil // the input ended; what the guest says still matters
		case err := <-seen:
			return a.consoleEnd(ctx, o, err)
		case <-ctx.Done():
			return a.consoleEnd(ctx, o, nil)
		}
	}
}

// errSeen says that the text of --until was printed.
var errSeen = errors.New("seen")

func (a *app) consoleEnd(ctx context.Context, o consoleOptions, err error) error {
	switch {
	case errors.Is(err, errSeen):
		return nil
	case o.until == "" && ctx.Err() != nil:
		return nil
	case o.until != "" && context.Cause(ctx) == errConsoleTimeout:
		return fmt.Errorf("the guest did not print %q within %v", o.until, o.timeout)
	case o.until != "":
		return fmt.Errorf("the console closed before the guest printed %q", o.until)
	case err != nil && !errors.Is(err, io.EOF):
		return api.Errorf(api.CodeUnavailable, "the console connection was lost: %v", err).Do("run the command again to reconnect")
	}
	a.notef("\r\nconsole closed\r")
	return nil
}

// copyConsole writes the guest's output and looks for a text in it.
func (a *app) copyConsole(conn io.Reader, until string) error {
	buffer, history := make([]byte, 32<<10), []byte{}
	for {
		n, err := conn.Read(buffer)
		if n > 0 {
			if _, werr := a.out.Write(buffer[:n]); werr != nil {
				return werr
			}
		}
		if until != "" {
			history = append(history, buffer[:n]...)
			if bytes.Contains(history, []byte(until)) {
				if !bytes.HasSuffix(history, []byte("\n")) {
					_, _ = a.out.Write([]byte("\r\n")) // what follows begins on a line of its own
				}
				return errSeen
			}
			if extra := len(history) - consoleHistory; extra > 0 {
				history = history[extra:]
			}
		}
		if err != nil {
			return err
		}
	}
}

// typeInto copies the input to the guest; on a terminal up to the escape.
func typeInto(conn io.Writer, in io.Reader, interactive bool) error {
	buffer := make([]byte, 4096)
	for {
		n, err := in.Read(buffer)
		typed := buffer[:n]
		at := -1
		if interactive {
			at = bytes.IndexByte(typed, vnc.Escape)
		}
		if at >= 0 {
			typed = typed[:at]
		}
		if len(typed) > 0 {
			if _, werr := conn.Write(typed); werr != nil {
				return nil // the reader says why the console ended
			}
		}
		if at >= 0 || errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read input: %w", err)
		}
	}
}

// rawTerminal hands every key to the guest until the returned function is
// called.
func rawTerminal(f *os.File) (restore func(), err error) {
	state, err := term.MakeRaw(int(f.Fd()))
	if err != nil {
		return nil, fmt.Errorf("set up the terminal: %w", err)
	}
	return func() { _ = term.Restore(int(f.Fd()), state) }, nil
}
