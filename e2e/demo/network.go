package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/examples"
	"github.com/debvisor/debvisor/e2e/lab"
)

const networkExample = "docs/examples/two-vms.hcl"

// showNetwork starts two guests on different nodes, which ping each other by name.
func (c *clusterProcess) showNetwork(ctx context.Context) error {
	say("Starting two more guests on different nodes, with one network")
	file, err := examples.WriteTiny(networkExample, c.dir)
	if err != nil {
		return err
	}
	if err := c.command(ctx, "apply", "-f", file); err != nil {
		return err
	}
	peers := []string{"peer-a", "peer-b"}
	for _, vm := range peers {
		if _, err := c.waitRunning(ctx, vm); err != nil {
			return err
		}
		if _, err := c.inGuest(ctx, vm, lab.GuestDHCP); err != nil {
			return err
		}
	}
	if err := c.command(ctx, "vm", "list"); err != nil {
		return err
	}
	if err := c.command(ctx, "network", "check", "inside"); err != nil {
		return err
	}
	for i, vm := range peers {
		ping := "ping -4 -c 1 -W 60 " + peers[1-i]
		out, err := c.inGuest(ctx, vm, ping)
		if err != nil {
			return err
		}
		fmt.Printf("\n%s# %s\n%s", vm, ping, out)
	}
	return nil
}

// inGuest waits for a guest's shell, runs a command that must succeed, and returns its output.
func (c *clusterProcess) inGuest(ctx context.Context, vm, command string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, bootTimeout)
	defer cancel()
	conn, err := c.client()
	if err != nil {
		return "", err
	}
	defer conn.Close()
	console, err := conn.Console(ctx, api.DefaultTenant, vm, false)
	if err != nil {
		return "", err
	}
	defer func() { _ = console.Close() }()
	defer context.AfterFunc(ctx, func() { _ = console.Close() })()
	if _, err := readUntil(console, "tick "); err != nil { // printed every second once the guest is ready
		return "", err
	}
	// The quotes keep the echo of the input from matching the marks.
	if _, err := fmt.Fprintf(console, `out=$( (%s) 2>&1); echo "BE""GIN $? $out E""ND"`+"\n", command); err != nil {
		return "", err
	}
	seen, err := readUntil(console, " END")
	if err != nil {
		return "", err
	}
	_, out, succeeded := strings.Cut(seen, "BEGIN 0 ")
	if !succeeded {
		return "", c.failure(fmt.Sprintf("a command in %s failed: %s", vm, seen))
	}
	return out + "\n", nil
}

// readUntil returns the text before a mark.
func readUntil(r io.Reader, mark string) (string, error) {
	var seen strings.Builder
	buffer := make([]byte, 4096)
	for {
		n, err := r.Read(buffer)
		seen.Write(buffer[:n])
		if before, _, found := strings.Cut(seen.String(), mark); found {
			return before, nil
		}
		if err != nil {
			return "", fmt.Errorf("wait for %q on the console, which showed %q: %w", mark, seen.String(), err)
		}
	}
}

// stopDHCPServers ends the dnsmasq processes of this cluster, which outlive their agents.
func (c *clusterProcess) stopDHCPServers() {
	dir, err := filepath.Abs(c.dir)
	if err != nil {
		return
	}
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline") // the pattern is valid
	for _, file := range files {
		command, _ := os.ReadFile(file) // a process may end meanwhile
		pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file)))
		if err == nil && bytes.Contains(command, []byte("\x00--conf-file="+dir+"/")) {
			_ = syscall.Kill(pid, syscall.SIGTERM)
		}
	}
}
