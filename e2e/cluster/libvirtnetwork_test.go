//go:build e2e

package cluster_test

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// insideFile is a guest whose node gives it its addresses, with interfaces of
// every model, one of them unplugged.
const insideFile = `
network "inside" {
  driver  = "nat"
  subnets = ["10.80.0.0/24", "fd80::/64"]
  mtu     = 1400
}

vm "web" {
  cpus   = 1
  memory = "128MiB"
  disk "root" { image = "tiny" }
  nic {
    network   = "inside"
    addresses = ["10.80.0.77", "fd80::77"]
  }
  nic {
    network = "inside"
    link    = "%s"
    mtu     = 1300
  }
  nic {
    network = "inside"
    model   = "e1000e"
  }
  nic {
    network = "inside"
    model   = "rtl8139"
  }
}
`

// takesAddress is typed into the guest: it asks for an address and takes it.
const takesAddress = `printf '#!/bin/sh\n[ "$1" = bound ] && ip addr replace $ip/$mask dev $interface && echo got-$ip-mtu-$mtu-by-$router\n' >/tmp/dhcp; chmod +x /tmp/dhcp; ` +
	`udhcpc -i eth0 -n -q -O mtu -t 20 -s /tmp/dhcp`

// endAddressServers ends, after the test, those that it left when it failed: they outlive
// their agents.
func (g *guests) endAddressServers() {
	g.t.Cleanup(func() {
		for _, pid := range g.addressServers() {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
	})
}

// asksDirectly sees that the process is there while no agent is.
func (g *guests) asksDirectly(pid int) {
	g.t.Helper()
	if all := g.addressServers(); len(all) != 1 || all[0] != pid {
		g.t.Errorf("without an agent the servers of addresses are %v, want %d", all, pid)
	}
}

// addressServers are the processes of dnsmasq of this cluster.
func (g *guests) addressServers() []int {
	g.t.Helper()
	files, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		g.t.Fatal(err)
	}
	var out []int
	for _, file := range files {
		raw, err := os.ReadFile(file)
		if err != nil || !bytes.Contains(raw, []byte("dnsmasq\x00")) || !bytes.Contains(raw, []byte(g.lab.Dir()+"/")) {
			continue
		}
		if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file))); err == nil {
			out = append(out, pid)
		}
	}
	return out
}

// addressServer waits for the one that is not that process.
func (g *guests) addressServer(not int) (pid int) {
	g.t.Helper()
	harness.Until(g.t, time.Minute, "one process serves addresses", func() (bool, string) {
		all := g.addressServers()
		if len(all) == 1 {
			pid = all[0]
		}
		return len(all) == 1 && pid != not, fmt.Sprint(all)
	})
	return pid
}

// asks types a command into the guest until it answers what is wanted.
func (g *guests) asks(command, want string) {
	g.t.Helper()
	g.asksVM("web", command, want)
}

// asksVM is asks for any VM. It returns the answer.
func (g *guests) asksVM(vm, command, want string) string {
	g.t.Helper()
	ctx, cancel := context.WithTimeout(g.t.Context(), 2*consolePatience)
	defer cancel()
	c, err := g.conn.Console(ctx, cmp.Or(g.tenant, api.DefaultTenant), vm, false)
	if err != nil {
		g.t.Fatal(err)
	}
	defer func() { _ = c.Close() }()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	wanted, p := regexp.MustCompile(want), make([]byte, 4096)
	for n := 0; ; n++ {
		if _, err := fmt.Fprintf(c, "%s; echo answer-%d-$((40+2))\n", command, n); err != nil {
			g.t.Fatal(err)
		}
		var seen strings.Builder
		for end := fmt.Sprintf("answer-%d-42", n); !strings.Contains(seen.String(), end); {
			got, err := c.Read(p)
			seen.Write(p[:got])
			if err != nil && !errors.Is(err, io.EOF) || ctx.Err() != nil {
				g.t.Fatalf("the console ended (%v) before %q showed %q: %q", err, command, want, seen.String())
			}
		}
		if _, answer, _ := strings.Cut(seen.String(), "\n"); wanted.MatchString(answer) {
			return answer
		}
	}
}
