// Command demo shows debvisor at work on one Linux machine, as root: it starts
// three isolated libvirt daemons and a cluster of three nodes over them,
// applies docs/examples/first-vm.hcl with a tiny image, waits until the guest
// has booted, shows its console, lets two guests on different nodes ping each
// other, and says what to try next. Every command is printed before it runs.
// With -sim it needs no root, and the VMs are simulated.
//
// On a terminal it then keeps the cluster until Ctrl-C; elsewhere, or with
// DEMO_EXIT=1, it ends. Either way it takes down and removes what it made.
// `make demo` prepares what it needs: bin/debvisor and bin/guest.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/term"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/examples"
	"github.com/debvisor/debvisor/e2e/internal/budget"
	"github.com/debvisor/debvisor/e2e/lab"
	"github.com/debvisor/debvisor/e2e/lint"
)

// Limits of the demo.
const (
	nodes          = 3
	readyTimeout   = 2 * time.Minute // until the cluster is ready
	commandTimeout = 5 * time.Minute // of one command
	bootTimeout    = 4 * time.Minute // until the guest says that it is ready, under emulation on a slow machine
	stopTimeout    = 45 * time.Second
)

// What is shown.
const (
	example    = "docs/examples/first-vm.hcl"
	image      = "bin/guest/tiny.qcow2"
	vmName     = "web"
	guestReady = "GUEST-READY" // what the tiny guest prints when it is up
	marker     = ".debvisor-demo"
)

var began = budget.Start()

func main() {
	// The cluster's process is bound to the thread that starts it (Pdeathsig),
	// and must not outlive the demo.
	runtime.LockOSThread()
	defaultDir := filepath.Join(tempDir(), fmt.Sprint("debvisor-demo-", os.Getuid()))
	dir := flag.String("dir", defaultDir, "a folder for all files of the demo; removed at its end")
	simulated := flag.Bool("sim", false, "use the simulated hypervisor, which needs no root")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	stay := term.IsTerminal(int(os.Stdout.Fd())) && os.Getenv("DEMO_EXIT") != "1"
	err := run(ctx, *dir, *simulated, stay)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}

func tempDir() string {
	if dir := os.Getenv("TMPDIR"); dir != "" && openToOthers(dir) {
		return dir
	}
	return "/var/tmp" // disk images do not belong into memory
}

// openToOthers reports whether dnsmasq, which drops its privileges, could read files below a directory.
func openToOthers(dir string) bool {
	info, err := os.Stat(dir)
	if err != nil || info.Mode().Perm()&0o001 == 0 {
		return false
	}
	return filepath.Dir(dir) == dir || openToOthers(filepath.Dir(dir))
}

func run(ctx context.Context, dir string, simulated, stay bool) (err error) {
	root, err := lint.Root(".")
	if err != nil {
		return err
	}
	if err := os.Chdir(root); err != nil {
		return err
	}
	if err := claim(dir); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if simulated {
		return runSimulated(ctx, dir, stay)
	}
	return runReal(ctx, dir, stay)
}

func runSimulated(ctx context.Context, dir string, stay bool) error {
	say("Starting a cluster of %d nodes on the simulator: the cluster is real, but no guest boots", nodes)
	say("For real guests, run make demo as root, or with sudo that needs no password")
	blank := filepath.Join(dir, "blank.raw")
	if err := os.WriteFile(blank, make([]byte, api.MiB), 0o644); err != nil {
		return err
	}
	c, err := startCluster(ctx, dir, "--hypervisor", "sim", "--image", "tiny="+blank)
	if err != nil {
		return err
	}
	c.simulated = true
	return c.present(ctx, stay)
}

func runReal(ctx context.Context, dir string, stay bool) (err error) {
	if err := prepared(); err != nil {
		return err
	}

	say("Starting %d isolated libvirt daemons, each as if it were alone on a host", nodes)
	daemons, err := lab.Start(ctx, nodes, lab.Config{})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, daemons.Close()) }()
	addresses, err := daemons.Connect(ctx)
	if err != nil {
		return err
	}

	say("Starting a cluster of %d nodes over them", nodes)
	flags := []string{"--hypervisor", "libvirt", "--image", "tiny=" + image}
	for i, socket := range daemons.Sockets() {
		flags = append(flags, "--libvirt-socket", socket, "--overlay-address", addresses[i])
	}
	c, err := startCluster(ctx, dir, flags...)
	if err != nil {
		return err
	}
	return c.present(ctx, stay)
}

// present runs the demo's commands, and then stops the cluster.
func (c *clusterProcess) present(ctx context.Context, stay bool) (err error) {
	defer func() { err = errors.Join(err, c.stop()) }()
	offerPanel(c)
	if err := c.show(ctx); err != nil {
		if ctx.Err() != nil {
			return errors.New("interrupted; what it made is removed")
		}
		return err
	}
	tryNext(c)
	if stay {
		say("Press Ctrl-C to end the demo; everything it made is removed then")
		select {
		case <-ctx.Done():
		case <-c.ended:
			return c.failure("the cluster ended by itself")
		}
	}
	say("Taking everything down")
	return nil
}

// prepared checks what make demo makes.
func prepared() error {
	for _, name := range []string{"bin/debvisor", image, example} {
		if _, err := os.Stat(name); err != nil {
			return fmt.Errorf("%w; run make demo, which makes what is missing", err)
		}
	}
	return lab.Unavailable()
}

// claim makes dir, or takes over what a demo that was killed left there. It
// refuses a folder that holds anything else.
func claim(dir string) error {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if len(entries) > 0 {
		if _, err := os.Stat(filepath.Join(dir, marker)); err != nil {
			return fmt.Errorf("%s exists and is not the demo's; name another with -dir", dir)
		}
		if err := os.RemoveAll(dir); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := os.Chmod(dir, 0o755); err != nil { // #nosec G302 -- dnsmasq reads below it
		return err
	}
	return os.WriteFile(filepath.Join(dir, marker), nil, 0o644)
}

// show is the demo itself: plan, apply, the running guest, its console.
func (c *clusterProcess) show(ctx context.Context) error {
	file, err := examples.WriteTiny(example, c.dir)
	if err != nil {
		return err
	}
	say("The VM is that of %s, with a tiny image in place of Debian's", example)
	for _, args := range [][]string{
		{"cluster", "status"},
		{"plan", "-f", file},
		{"apply", "-f", file},
	} {
		if err := c.command(ctx, args...); err != nil {
			return err
		}
	}
	say("Waiting for the guest")
	instance, err := c.waitRunning(ctx, vmName)
	if err != nil {
		return err
	}
	if instance.Acceleration == "tcg" && !c.simulated {
		say("This machine has no KVM: the guest runs under software emulation, many times slower than on a real host")
	}
	if err := c.command(ctx, "vm", "show", vmName); err != nil {
		return err
	}
	if c.simulated {
		return c.command(ctx, "why", "vm/"+vmName)
	}
	if err := c.command(ctx, "vm", "console", vmName, "--replay", "--no-input", "--until", guestReady, "--timeout", bootTimeout.String()); err != nil {
		return err
	}
	say("The first guest has booted after %s", budget.Compare("demo", time.Since(began)))
	if err := c.command(ctx, "why", "vm/"+vmName); err != nil {
		return err
	}
	offerPanel(c)
	return c.showNetwork(ctx)
}

// waitRunning waits until the VM's instance runs, or fails with what its node
// or the placement says.
func (c *clusterProcess) waitRunning(ctx context.Context, vm string) (*api.Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	conn, err := c.client()
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	instances := client.Resource[api.Instance](conn, api.KindInstance)
	last, index := "it has no instance yet", uint64(0)
	for {
		list, err := instances.List(ctx, client.ListOptions{ReadOptions: client.ReadOptions{Index: index}})
		if ctx.Err() != nil {
			return nil, c.failure(fmt.Sprintf("vm/%s does not run: %s", vm, last))
		}
		if err != nil {
			return nil, err
		}
		index = list.Index
		for _, i := range list.Items {
			if i.VM != api.Key(api.DefaultTenant, vm) {
				continue
			}
			last = strings.TrimSpace(i.State + " " + i.Reason)
			if i.State == api.InstanceRunning {
				return &i, nil
			}
		}
	}
}

func offerPanel(c *clusterProcess) {
	address, _, _ := strings.Cut(c.env["DEBVISOR_ADDR"], ",")
	say("You can open the web panel now: https://%s/", address)
	fmt.Printf("   Sign in with the key in %s. The demo continues meanwhile.\n", c.envFile())
}

func tryNext(c *clusterProcess) {
	intro := "It runs. In another terminal, as root"
	if c.simulated {
		intro = "It runs on the simulator. In another terminal"
	}
	fmt.Printf(`
%s, in this folder:

    source %s
    bin/debvisor vm list -o wide
    bin/debvisor vm console %s               # leave it with Ctrl-]
    bin/debvisor vm stop %s --plan           # what would happen
    bin/debvisor history vm/%s               # who changed what, and when
    bin/debvisor events
    echo "https://${DEBVISOR_ADDR%%%%,*}/  $DEBVISOR_KEY"   # the web panel, and the key to sign in with
    kill -9 "$(cat %s/node1/pid)"   # then: bin/debvisor cluster status

`, intro, c.envFile(), vmName, vmName, vmName, c.dir)
}

func say(format string, args ...any) { fmt.Printf("\n-- "+format+"\n", args...) }
