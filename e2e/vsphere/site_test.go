//go:build e2e

// Package vsphere_test moves VMs from a simulated vSphere with the real programs.
package vsphere_test

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/fakevsphere"
)

const (
	diskBytes = 2*api.MiB + 3*api.KiB // the last grain is partial
	patience  = 10 * time.Minute
)

// Exit statuses.
const (
	failed    = 1
	usage     = 2
	notFound  = 3
	conflict  = 4
	forbidden = 5
)

func TestMain(m *testing.M) {
	// Under nohup, the programs would inherit an ignored SIGHUP. A handled signal is reset for them.
	if signal.Ignored(syscall.SIGHUP) {
		signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP)
	}
	if out, err := exec.Command("make", "-C", "../..", "vsphere").CombinedOutput(); err != nil {
		fmt.Fprintf(os.Stderr, "make vsphere: %v\n%s", err, out)
		os.Exit(1)
	}
	os.Exit(harness.Main(m))
}

// site is a vSphere, and a cluster with a network for its default port group.
type site struct {
	*harness.Cluster
	t      *testing.T
	source *fakevsphere.Server
	seed   uint64
}

func newSite(t *testing.T, esxi bool, o harness.Options) *site {
	t.Helper()
	s := &site{t: t, Cluster: harness.Start(t, o)}
	var err error
	s.source, err = fakevsphere.Start(t.Context(), esxi)
	s.check(err)
	t.Cleanup(s.source.Close)
	s.Env = append(s.Env, s.source.Env()...)
	s.Env = append(s.Env, "PATH="+filepath.Join(harness.Root(t), "bin")+":"+os.Getenv("PATH"))
	s.Must("network", "create", "vm-network", "--driver", "isolated")
	return s
}

func smallSite(t *testing.T) *site { return newSite(t, false, harness.Options{Nodes: 1}) }

func (s *site) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// add creates a VM, by default with two disks.
func (s *site) add(vm fakevsphere.VM) *fakevsphere.VM {
	s.t.Helper()
	if vm.Disks == nil {
		dir := s.t.TempDir()
		vm.Disks = []string{dir + "/0.raw", dir + "/1.raw"}
		s.rewrite(&vm)
	}
	s.check(s.source.Add(s.t.Context(), &vm))
	return &vm
}

// rewrite gives the disks other data and other holes.
func (s *site) rewrite(vm *fakevsphere.VM) {
	for _, file := range vm.Disks {
		s.seed++
		s.check(fakevsphere.RandomDisk(file, diskBytes, s.seed))
	}
}

func (s *site) compare(source *fakevsphere.VM, name string) {
	s.t.Helper()
	export := filepath.Join(s.t.TempDir(), "export")
	s.Must("vm", "export", name, "--to", export)
	for i, file := range source.Disks {
		imported := fmt.Sprintf("%s/%s-scsi0-%d.qcow2", export, name, i)
		if r := harness.RunProgram(s.t, nil, "qemu-img", "compare", "-f", "raw", file, imported); r.Status != 0 {
			s.t.Errorf("disk %d of vm %s differs from its source: %v", i, name, r)
		}
	}
	s.check(os.RemoveAll(export))
}

func (s *site) vms() []api.VM {
	list, err := client.Resource[api.VM](s.Client(time.Minute), api.KindVM).All(s.t.Context(), client.ListOptions{})
	s.check(err)
	return list.Items
}

type report struct {
	Items []struct {
		Name, State string
		Problems    []api.Error
		Warnings    []string
		NetworkUse  string `json:"network_use"`
	}
	Fits     bool
	Estimate float64 `json:"estimate_seconds"`
}

// expect runs a vsphere command, and checks its exit status and the states of its VMs, in the order of their paths.
func (s *site) expect(command string, status int, states string) (got report) {
	s.t.Helper()
	r := s.Wants(status, strings.Fields("vsphere "+command+" -o json")...)
	s.check(json.Unmarshal([]byte(r.Stdout), &got))
	var all []string
	for _, vm := range got.Items {
		all = append(all, vm.State)
	}
	if strings.Join(all, " ") != strings.TrimSpace(states) || strings.Contains(r.Stdout+r.Stderr, "canary") {
		s.t.Fatalf("got the states %v, want %s:\n%v", all, states, r)
	}
	return got
}

// stall starts a vsphere command, and returns when the export of a VM's second disk hangs in its middle.
func (s *site) stall(command, vm string) (p *harness.Process, proceed func()) {
	s.t.Helper()
	reached, reach := context.WithCancel(context.Background())
	defer reach()
	released := make(chan struct{})
	s.source.Disturb(fakevsphere.Faults{Grain: func(ctx context.Context, name string, disk int, offset int64) bool {
		if name == vm && disk == 1 && offset == 3*api.MiB/2 {
			reach()
			select {
			case <-ctx.Done():
			case <-released:
			}
		}
		return true
	}})
	defer s.source.Disturb(fakevsphere.Faults{})
	p = harness.StartProcess(s.t, s.t.TempDir()+"/log", s.Env, harness.Binary(s.t), strings.Fields("vsphere "+command)...)
	select {
	case <-reached.Done():
	case <-p.Ended():
		s.t.Fatalf("the command has ended early:\n%s", p.Log())
	}
	return p, sync.OnceFunc(func() { close(released) })
}

func (s *site) until(what string, holds func() bool) {
	s.t.Helper()
	harness.Until(s.t, patience, what, func() (bool, string) { return holds(), "" })
}
