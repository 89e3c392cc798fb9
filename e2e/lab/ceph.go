package lab

import (
	"bufio"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"
)

const cephTimeout = 5 * time.Minute // to be ready, on a machine with much else to do

//go:embed ceph.sh
var cephScript string

// Ceph is a cluster of one monitor, one manager and one store, which asks for
// keys. What it stores is in memory.
type Ceph struct {
	Dir     string
	Monitor string // HOST:PORT
	Pool    string // of Ceph, made for RBD
	User    string // who may use that pool and no more
	Keyring string // of that user
	Config  string // for programs that may do everything

	netns string
	cmd   *exec.Cmd
	stdin io.WriteCloser
}

// StartCeph starts a cluster for a test and ends it with the test. Without nodes
// it listens on the loopback interface of the test's own network namespace. With
// one it listens on that of the node; with two in the first one's namespace, and
// the second reaches it over a cable. Where it cannot run it skips the test, or
// fails it, as Require does.
func StartCeph(t testing.TB, nodes ...*Node) *Ceph {
	t.Helper()
	requireCeph(t)
	dir, err := os.MkdirTemp("", "dvceph") // short, because of the sockets in it
	if err != nil {
		t.Fatal(err)
	}
	host, netns := "127.0.0.1", ""
	if len(nodes) > 0 {
		netns = nodes[0].NetNS()
	}
	if len(nodes) > 1 {
		if host, err = cable(nodes[0], nodes[1]); err != nil {
			t.Fatalf("connect two nodes: %v", err)
		}
	}
	c := &Ceph{Dir: dir, Pool: "vms", User: "debvisor", Keyring: filepath.Join(dir, "user.keyring"), Config: filepath.Join(dir, "ceph.conf"), netns: netns}
	t.Cleanup(func() {
		if err := errors.Join(c.stop(), os.RemoveAll(dir)); err != nil {
			t.Errorf("end Ceph: %v", err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), cephTimeout)
	defer cancel()
	if err := c.start(ctx, host); err != nil {
		log, _ := os.ReadFile(filepath.Join(dir, "stderr.log"))
		t.Fatalf("start Ceph: %v: %s", err, log[max(0, len(log)-4096):])
	}
	return c
}

func requireCeph(t testing.TB) {
	t.Helper()
	if err := cephUnavailable(); err != nil {
		if os.Getenv(RequireEnv) == "1" {
			t.Fatal(err)
		}
		t.Skipf("requires a Ceph cluster: %v", err)
	}
}

func cephUnavailable() error {
	if os.Geteuid() != 0 {
		return errors.New("a Ceph cluster needs root")
	}
	for _, program := range []string{"ceph-mon", "ceph-osd", "ceph-mgr", "ceph", "rbd", "qemu-img", "bash"} {
		if _, err := exec.LookPath(program); err != nil {
			return fmt.Errorf("a Ceph cluster needs %s: run make setup-lab", program)
		}
	}
	return nil
}

// cable connects the networks of two nodes, and returns the address of the
// first one on it. It goes with the nodes.
func cable(a, b *Node) (host string, err error) {
	const here, there = "10.77.9.1", "10.77.9.2"
	in := func(n *Node, args ...string) {
		if err != nil {
			return
		}
		args = append([]string{"--net=" + n.NetNS(), "ip"}, args...)
		if out, failed := exec.Command("nsenter", args...).CombinedOutput(); failed != nil {
			err = fmt.Errorf("nsenter %v: %w: %s", args, failed, out)
		}
	}
	in(a, "link", "add", "cable", "type", "veth", "peer", "name", "cable", "netns", strconv.Itoa(b.cmd.Process.Pid))
	for n, address := range map[*Node]string{a: here, b: there} {
		in(n, "addr", "add", address+"/30", "dev", "cable")
		in(n, "link", "set", "cable", "up")
	}
	return here, err
}

func (c *Ceph) start(ctx context.Context, host string) error {
	port := 3300
	if c.netns == "" {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		port = l.Addr().(*net.TCPAddr).Port
		_ = l.Close()
	}
	c.Monitor = net.JoinHostPort(host, strconv.Itoa(port))
	args := []string{"bash", "-c", cephScript, "ceph.sh", c.Dir, host, strconv.Itoa(port)}
	if c.netns != "" {
		args = append([]string{"nsenter", "--net=" + c.netns}, args...)
	}
	c.cmd = exec.Command(args[0], args[1:]...)
	c.cmd.Env = []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL=C"}
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID | syscall.CLONE_NEWNS, Setpgid: true}
	log, err := os.Create(filepath.Join(c.Dir, "stderr.log"))
	if err != nil {
		return err
	}
	defer func() { _ = log.Close() }()
	c.cmd.Stderr = log
	if c.stdin, err = c.cmd.StdinPipe(); err != nil {
		return err
	}
	out, err := c.cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := c.cmd.Start(); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = c.cmd.Process.Kill() })()
	if line, err := bufio.NewReader(out).ReadString('\n'); line != "ready\n" {
		return fmt.Errorf("it said %q: %w", line, errors.Join(err, ctx.Err()))
	}
	return nil
}

// stop ends the cluster: with the first process of its namespace all others go.
func (c *Ceph) stop() error {
	if c.cmd == nil || c.cmd.Process == nil {
		return nil
	}
	_ = c.stdin.Close()
	defer time.AfterFunc(stopTimeout, func() { _ = c.cmd.Process.Kill() }).Stop()
	err := c.cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.ExitCode() <= 1 { // the end of its input, or killed
		return nil
	}
	return err
}

// Program is the path of a program that reaches the cluster, wherever that
// listens.
func (c *Ceph) Program(name string) (string, error) {
	path, err := exec.LookPath(name)
	if err != nil || c.netns == "" {
		return path, err
	}
	wrapper := filepath.Join(c.Dir, name)
	return wrapper, os.WriteFile(wrapper, []byte("#!/bin/sh\nexec nsenter --net="+c.netns+" "+path+" \"$@\"\n"), 0o755)
}
