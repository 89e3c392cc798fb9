package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/internal/service/power/lib/testguest"
)

const (
	selftestWait  = time.Minute // for a start, a boot, a migration or an answer of the guest
	selftestPause = time.Second
)

// testVM is a temporary VM of the self-test.
type testVM struct {
	name      string
	node      string
	simulated bool
	state     testguest.State
}

func (s *selftest) newName() string {
	s.serial++
	return fmt.Sprintf("%s-%d", s.name, s.serial)
}

// compared does not claim a comparison for a guest that runs no code.
func (vm *testVM) compared(detail string) string {
	if vm.simulated {
		return "simulated guest; no data was compared"
	}
	return detail
}

func (s *selftest) usableNodes(all []api.Node) (usable []api.Node) {
	for _, n := range all {
		switch name := "node " + n.Name; {
		case n.Lease != api.NodeLive:
			s.add(name, checkFailed, "the node is unreachable")
		case n.Witness:
		case n.Unschedulable:
			s.add(name, checkSkipped, "the node is cordoned")
		case n.Hypervisor.Type() == api.HypervisorXen:
			s.add(name, checkSkipped, "the test does not support Xen")
		default:
			usable = append(usable, n)
		}
	}
	return usable
}

func (s *selftest) testKVM(nodes []api.Node) {
	for _, n := range nodes {
		switch name := "kvm " + n.Name; {
		case s.accelerated[n.Name] == api.HypervisorKVM:
			s.add(name, checkOK, "a guest ran with KVM")
		case n.Hypervisor.Simulated:
			s.add(name, checkFailed, "the hypervisor is simulated")
		case cmp.Or(s.accelerated[n.Name], n.Hypervisor.Acceleration) != api.HypervisorKVM:
			s.add(name, checkFailed, "guests do not run with KVM; on that host, run: debvisor doctor")
		default:
			s.add(name, checkSkipped, "no test guest ran on the node")
		}
	}
}

// testPool runs a guest in a pool on each of its nodes. It returns one that has passed, or nil.
func (s *selftest) testPool(ctx context.Context, pool *api.Pool, nodes []api.Node) (kept *testVM) {
	if !slices.ContainsFunc(nodes, func(n api.Node) bool { return pool.On(n.Name) }) {
		s.add("pool "+pool.Name, checkSkipped, "none of the tested nodes has the pool")
	}
	for _, n := range nodes {
		if !pool.On(n.Name) {
			continue
		}
		vm := &testVM{name: s.newName(), node: n.Name}
		passed := s.measure(ctx, "pool "+pool.Name+" on "+n.Name, func() (string, error) {
			if err := s.create(ctx, vm, pool.Name, &n); err != nil {
				return "", err
			}
			detail := fmt.Sprintf("a guest booted, wrote %d MiB and read it back", testguest.DataBytes/api.MiB)
			return vm.compared(detail), s.talk(ctx, vm, vm.state.Write)
		})
		if passed && kept == nil {
			kept = vm
		} else {
			s.discard(ctx, vm)
		}
	}
	return kept
}

func (s *selftest) create(ctx context.Context, vm *testVM, pool string, node *api.Node) error {
	for _, status := range node.Pools {
		if status.Pool == pool && status.Reason != "" {
			return errors.New(status.Reason)
		}
	}
	err := s.a.runStep(ctx, "vm", "create", vm.name, "--image", s.name, "--memory", "64MiB", "--disk", "8MiB", "--pool", pool,
		"--node", vm.node, "--network", "none", "--shutdown-timeout", "1s", "--timeout", selftestWait.String())
	if err != nil {
		return err
	}
	return s.awaitBoot(ctx, vm)
}

func (s *selftest) awaitBoot(ctx context.Context, vm *testVM) error {
	err := s.a.runStep(ctx, "vm", "console", vm.name, "--replay", "--no-input", "--until", testguest.Ready, "--timeout", selftestWait.String())
	if err != nil {
		return err
	}
	row, _, err := client.Resource[api.VM](s.c, api.KindVM).Get(ctx, s.a.tenantName(), vm.name, client.ReadOptions{})
	if err != nil {
		return err
	}
	i, _, err := client.Resource[api.Instance](s.c, api.KindInstance).Get(ctx, "", row.ID, client.ReadOptions{})
	if err != nil {
		return err
	}
	vm.simulated = i.Simulated
	s.accelerated[i.Owner] = i.Acceleration
	return nil
}

// talk sends commands to the guest's serial console.
func (s *selftest) talk(ctx context.Context, vm *testVM, commands ...func(io.ReadWriter) error) error {
	if vm.simulated {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, selftestWait)
	defer cancel()
	console, err := s.c.Console(ctx, s.a.tenantName(), vm.name, false)
	if err != nil {
		return err
	}
	defer func() { _ = console.Close() }()
	for _, command := range commands {
		if err := command(console); err != nil {
			return err
		}
	}
	return nil
}

// testMigrations moves a guest through the nodes of its pool and back, so that each node sends and receives it.
func (s *selftest) testMigrations(ctx context.Context, vm *testVM, pool *api.Pool, nodes []api.Node) {
	var route []string
	for _, n := range nodes {
		if pool.On(n.Name) && n.Name != vm.node {
			route = append(route, n.Name)
		}
	}
	if len(route) == 0 {
		s.add("migration ("+pool.Name+")", checkSkipped, "only one of the tested nodes has the pool")
	}
	for _, to := range append(route, vm.node) {
		if to == vm.node {
			continue
		}
		s.measure(ctx, fmt.Sprintf("migration %s to %s (%s)", vm.node, to, pool.Name), func() (string, error) {
			if err := s.a.runStep(ctx, "vm", "set", vm.name, "--node="); err != nil {
				return "", err
			}
			if err := s.a.runStep(ctx, "vm", "migrate", vm.name, "--to", to, "--copy-storage", "--timeout", selftestWait.String()); err != nil {
				return "", err
			}
			vm.node = to
			return vm.compared("the guest kept running, and its data matches"), s.talk(ctx, vm, vm.state.Verify, vm.state.Write)
		})
	}
}

func (s *selftest) testBackups(ctx context.Context, vm *testVM, stores []api.BackupStore) {
	stores = slices.DeleteFunc(stores, func(store api.BackupStore) bool { return store.ForStandbys() })
	if len(stores) == 0 {
		s.add("backup", checkSkipped, "there is no backup store; see: debvisor backup-store create --help")
	}
	for _, store := range stores {
		if store.Lock > 0 {
			s.add("backup to "+store.Name, checkSkipped, "its lock would keep the test backup; use: debvisor backup test BACKUP")
			continue
		}
		s.testBackup(ctx, vm, store.Name)
	}
}

func (s *selftest) testBackup(ctx context.Context, vm *testVM, store string) {
	restored := &testVM{name: s.newName(), state: vm.state.Restarted()}
	saved := s.measure(ctx, "backup to "+store, func() (string, error) {
		err := s.a.runStep(ctx, "backup", "create", vm.name, "--store", store, "--name", restored.name, "--timeout", selftestWait.String())
		if err != nil {
			return "", err
		}
		return "the running guest was backed up", s.talk(ctx, vm, vm.state.Write) // now only the backup has the former data
	})
	if !saved {
		return
	}
	s.measure(ctx, "restore from "+store, func() (string, error) {
		err := s.a.runStep(ctx, "backup", "restore", restored.name, "--name", restored.name, "--yes", "--timeout", selftestWait.String())
		if err != nil {
			return "", err
		}
		if err := s.a.runStep(ctx, "vm", "start", restored.name, "--timeout", selftestWait.String()); err != nil {
			return "", err
		}
		if err := s.awaitBoot(ctx, restored); err != nil {
			return "", err
		}
		return restored.compared("the restored guest booted, and its data matches"), s.talk(ctx, restored, restored.state.Verify)
	})
	s.discard(ctx, restored)
}

// testOverlays probes the networks that span the cluster, or else a temporary one.
func (s *selftest) testOverlays(ctx context.Context, nodes []api.Node) {
	if len(nodes) < 2 {
		s.add("overlay", checkSkipped, "it needs two nodes")
		return
	}
	list, err := client.Resource[api.Network](s.c, api.KindNetwork).All(ctx, client.ListOptions{Tenant: "*"})
	if err != nil {
		s.add("overlay", checkFailed, err.Error())
		return
	}
	spanning := slices.DeleteFunc(list.Items, func(n api.Network) bool { return !n.SpansCluster() })
	for _, n := range spanning {
		s.measure(ctx, "overlay "+api.Key(n.Tenant, n.Name), func() (string, error) { return s.probeOverlay(ctx, n.Tenant, n.Name) })
	}
	if len(spanning) > 0 {
		return
	}
	s.measure(ctx, "overlay", func() (string, error) {
		if err := s.a.runStep(ctx, "network", "create", s.name, "--driver", "isolated", "--span", "cluster"); err != nil {
			return "", err
		}
		return s.probeOverlay(ctx, s.a.tenantName(), s.name)
	})
}

// probeOverlay gives the nodes time to set up a new network.
func (s *selftest) probeOverlay(ctx context.Context, tenant, name string) (detail string, err error) {
	err = retryFor(ctx, overlayCheckWait, func() error {
		result, err := s.c.CheckNetwork(ctx, tenant, name)
		if err != nil {
			return err
		}
		if result.State != api.ConditionOK {
			return errors.New(result.Summary)
		}
		detail = fmt.Sprintf("MTU %d: %s", result.MTU, result.Summary)
		return nil
	})
	return detail, err
}

// retryFor returns the last error of try unless it succeeds in time.
func retryFor(ctx context.Context, limit time.Duration, try func() error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	for {
		err := try()
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(selftestPause):
		}
	}
}
