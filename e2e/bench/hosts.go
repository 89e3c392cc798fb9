package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const hostsWaitMax = 30 * time.Minute

// hostHCL has the default timing.
const hostHCL = `data_dir = "%[1]s/data"
plugin_dir = "%[1]s/plugins"
run_dir = %[2]q
hypervisor = "sim"
sim {
  cpus     = 4096
  memory   = "16TiB"
  watchdog = "3s"
}
`

// hosts is a cluster of simulated hosts, each with an agent and a supervisor. It keeps the first error, and then does nothing.
type hosts struct {
	dev
	binary string
	ctx    context.Context
	config string // of each host, with the arguments of hostHCL
	subnet string
	runDir string
	names  []string
	agents map[string]*exec.Cmd
	err    error

	supervisors map[string]*exec.Cmd
}

// startHosts starts the first host.
func (b *bench) startHosts(ctx context.Context, name, binary string) *hosts {
	return b.startHostsWith(ctx, name, binary, hostHCL)
}

func (b *bench) startHostsWith(ctx context.Context, name, binary, config string) *hosts {
	h := &hosts{ctx: ctx, subnet: fmt.Sprintf("127.%d.%d", 20+rand.IntN(200), rand.IntN(250)), agents: map[string]*exec.Cmd{}}
	h.supervisors = map[string]*exec.Cmd{}
	h.config = config
	h.dir = filepath.Join(b.dir, name)
	h.ca = h.path("node1", "data", "ca.pem")
	h.useBinary(binary)
	var err error
	h.runDir, err = os.MkdirTemp("/dev/shm", "debvisor-bench-")
	h.check(err)
	first := h.enroll("init", "--key-file", "key", "--profile", "dir", "--default-network=none")
	h.key = strings.TrimSpace(string(h.read(h.path("key"))))
	h.client, err = client.New(client.Config{Addresses: h.addresses, CAFile: h.ca, Key: h.key, Agent: "debvisor-bench"})
	h.check(err)
	h.boot(first)
	if h.err == nil {
		h.check(h.overcommit(ctx))
	}
	return h
}

// useBinary selects the program for later commands and starts.
func (h *hosts) useBinary(path string) {
	var err error
	h.binary, err = filepath.Abs(path)
	h.check(err)
}

func (h *hosts) check(err error) {
	if h.err == nil {
		h.err = err
	}
}

func (h *hosts) path(parts ...string) string { return filepath.Join(h.dir, filepath.Join(parts...)) }

func (h *hosts) read(path string) []byte {
	data, err := os.ReadFile(path)
	h.check(err)
	return data
}

func (h *hosts) cli(args ...string) {
	if h.err != nil {
		return
	}
	cmd := exec.CommandContext(h.ctx, h.binary, args...)
	cmd.Dir = h.dir
	cmd.Env = []string{"HOME=" + h.dir, "DEBVISOR_ADDR=" + h.addresses[0], "DEBVISOR_CACERT=" + h.ca, "DEBVISOR_KEY=" + h.key,
		"DEBVISOR_TIMEOUT=5m"} // for the plan that deletes a store with 150,000 backups
	if out, err := cmd.CombinedOutput(); err != nil {
		h.err = fmt.Errorf("debvisor %s: %w: %s", args[0], err, out[max(0, len(out)-1000):])
	}
}

func (h *hosts) await(what string, pause time.Duration, done func() bool) {
	for began := time.Now(); h.err == nil && !done(); settle(h.ctx, pause) {
		h.check(h.ctx.Err())
		if time.Since(began) > hostsWaitMax {
			h.check(fmt.Errorf("waited %v for %s", hostsWaitMax, what))
		}
	}
}

// enroll creates the next host with the command init or join.
func (h *hosts) enroll(command ...string) string {
	name := fmt.Sprint("node", len(h.names)+1)
	address := fmt.Sprintf("%s.%d:7443", h.subnet, len(h.names)+1)
	h.names = append(h.names, name)
	h.addresses = append(h.addresses, address)
	runDir := filepath.Join(h.runDir, name)
	h.check(errors.Join(os.MkdirAll(h.path(name), 0o700), os.MkdirAll(runDir, 0o700)))
	h.check(os.WriteFile(h.path(name, "agent.hcl"), fmt.Appendf(nil, h.config, h.path(name), runDir), 0o600))
	h.cli(append(command, "--name", name, "--data-dir", h.path(name, "data"), "--listen", address, "--advertise", address)...)
	return name
}

// join adds a host, and does not start it.
func (h *hosts) join() string {
	if h.err != nil {
		return ""
	}
	secret, err := h.client.CreateJoinToken(h.ctx, false)
	if err != nil {
		h.check(err)
		return ""
	}
	return h.enroll("join", secret.Token+"@"+h.addresses[0])
}

func (h *hosts) spawn(name, role string) *exec.Cmd {
	if h.err != nil {
		return nil
	}
	log, err := os.OpenFile(h.path(name, role+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	h.check(err)
	cmd := exec.Command(h.binary, role, "--config", "agent.hcl")
	cmd.Dir = h.path(name)
	cmd.Stdout = log
	cmd.Stderr = log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	h.check(cmd.Start())
	h.check(log.Close())
	return cmd
}

func (h *hosts) boot(name string) {
	h.supervisors[name] = h.spawn(name, "supervisor")
	h.startAgent(name)
}

func (h *hosts) startAgent(name string) {
	h.agents[name] = h.spawn(name, "agent")
	h.awaitAgent(name)
}

// awaitAgent waits until the node itself answers.
func (h *hosts) awaitAgent(name string) {
	own, err := client.New(client.Config{Addresses: []string{h.subnet + "." + strings.TrimPrefix(name, "node") + ":7443"},
		CAFile: h.ca, Key: h.key})
	if err != nil {
		h.check(err)
		return
	}
	defer own.Close()
	h.await(name, 200*time.Millisecond, func() bool {
		n, _, err := client.Resource[api.Node](own, api.KindNode).Get(h.ctx, "", name, client.ReadOptions{})
		return err == nil && n.Lease == api.NodeLive && len(n.Pools) > 0
	})
}

func (h *hosts) endAgent(name string, signal syscall.Signal) {
	if h.err == nil {
		h.check(h.agents[name].Process.Signal(signal))
		_ = h.agents[name].Wait() // it reports the signal
	}
}

func (h *hosts) endSupervisor(name string) {
	if h.err == nil {
		h.check(h.supervisors[name].Process.Signal(syscall.SIGTERM))
		h.check(h.supervisors[name].Wait())
	}
}

// cpu is the CPU time of some agents so far, in finer steps than /proc has.
func (h *hosts) cpu(names ...string) (sum time.Duration) {
	for _, name := range names {
		if h.err != nil {
			return 0
		}
		var used unix.Timespec
		h.check(unix.ClockGettime(int32(^h.agents[name].Process.Pid<<3|2), &used)) // see clock_getcpuclockid(3)
		sum += time.Duration(used.Nano())
	}
	return sum
}

// stop ends the agents, the supervisors and their guests, which all work in the directory of their host.
func (h *hosts) stop() {
	if h.client != nil {
		h.client.Close()
	}
	for _, agent := range h.agents {
		if agent != nil && agent.Process != nil {
			_ = agent.Process.Kill()
			_ = agent.Wait()
		}
	}
	killIn(h.path("node"))
	_ = os.RemoveAll(h.runDir)
}

// killIn kills the processes whose working directory begins with prefix.
func killIn(prefix string) {
	links, _ := filepath.Glob("/proc/[0-9]*/cwd")
	for _, link := range links {
		dir, _ := os.Readlink(link)
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(link)))
		if err == nil && strings.HasPrefix(dir, prefix) {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	}
}

func listOf[T any, P interface {
	*T
	api.Object
}](h *hosts, kind, tenant string) []T {
	if h.err != nil {
		return nil
	}
	list, err := client.Resource[T, P](h.client, kind).All(h.ctx, client.ListOptions{Tenant: tenant})
	if err != nil {
		h.check(err)
		return nil
	}
	return list.Items
}
