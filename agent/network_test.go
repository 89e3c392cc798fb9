package agent_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// natNetwork puts a network whose guests reach out, and returns a VM on it.
func natNetwork(t *testing.T, h *host) api.VM {
	t.Helper()
	put(h, fsm.Networks.Put, api.Network{Meta: api.Meta{Name: "inside", Tenant: "default"}, Driver: api.NetworkNAT, Subnets: []string{"10.80.0.0/24"}})
	v := vm("web")
	v.Disks, v.NICs = nil, []api.NIC{{Network: "inside"}}
	return v
}

func TestGuestsOnANetworkWithSubnetsAreProtectedAndHaveTheirAddresses(t *testing.T) {
	t.Parallel()
	h := one(t)
	id := h.run(natNetwork(t, h))
	nic := fsm.VMs.Get(h.log.f.Read(), "default/web").NICs[0]
	p := h.network.Protection()
	if len(p.Ports) != 1 || p.Ports[0].Device != nic.Device() || !p.Ports[0].AntiSpoof ||
		!slices.Equal(p.Ports[0].Addresses, []netip.Addr{netip.MustParseAddr(nic.Addresses[0])}) {
		t.Fatalf("the interface %+v is protected by %+v", nic, p.Ports)
	}
	if len(p.Networks) != 1 || !p.Networks[0].NAT {
		t.Errorf("what passes between the network and the world: %+v", p.Networks)
	}
	h.until("the lease shows", func(view *fsm.View) bool {
		return slices.Contains(fsm.Instances.Get(view, id).Addresses, nic.Addresses[0])
	})
}

// TestGuestsOnABridgeOfTheHostsHaveRules: without subnets there are none about addresses.
func TestGuestsOnABridgeOfTheHostsHaveRules(t *testing.T) {
	t.Parallel()
	h := one(t)
	put(h, fsm.Networks.Put, api.Network{Meta: api.Meta{Name: "lan", Tenant: api.DefaultTenant}, Driver: api.NetworkBridge, Bridge: "br0", Uplink: true})
	h.run(plugged("web", api.NIC{Network: "lan"}))
	p := h.network.Protection()
	if len(p.Ports) != 1 || !p.Ports[0].AntiSpoof || p.Ports[0].MAC != h.vm("web").NICs[0].MAC || len(p.Ports[0].Addresses) > 0 {
		t.Errorf("the interface is protected by %+v", p.Ports)
	}
}

// TestWhatGuestsReachThroughTheirNodeFollowsTheSettings: nothing but the change makes the
// node look at its rules.
func TestWhatGuestsReachThroughTheirNodeFollowsTheSettings(t *testing.T) {
	t.Parallel()
	h := one(t, func(h *host) { h.timings.Resync = time.Hour })
	h.run(natNetwork(t, h))
	for _, allow := range [][]string{{"10.20.0.0/16", "fd20::/64"}, nil} {
		config := *fsm.Configs.Get(h.log.f.Read(), api.ConfigName)
		config.NATAllow = allow
		put(h, fsm.Configs.Put, config)
		h.until(fmt.Sprintf("guests reach %v", allow), func(*fsm.View) bool {
			var now []string
			for _, p := range h.network.Protection().NATAllow {
				now = append(now, p.String())
			}
			return slices.Equal(now, allow)
		})
	}
}

// hung is a cluster whose reads hang while this node is cut off. It notes when
// each of them was asked for, and when it would have ended.
type hung struct {
	*log
	cut   atomic.Bool
	mu    sync.Mutex // guards below
	asked []time.Time
	ends  []time.Time
}

func (h *hung) ReadIndex(ctx context.Context) (uint64, error) {
	if !h.cut.Load() {
		return h.log.ReadIndex(ctx)
	}
	end, _ := ctx.Deadline()
	h.mu.Lock()
	h.asked, h.ends = append(h.asked, time.Now()), append(h.ends, end)
	h.mu.Unlock()
	<-ctx.Done()
	return 0, ctx.Err()
}

// TestATrialEndsInTimeWhateverHangs: what is asked of a leader that cannot be
// reached is not waited for beyond the trial.
func TestATrialEndsInTimeWhateverHangs(t *testing.T) {
	t.Parallel()
	cluster := &hung{}
	h := one(t, func(h *host) {
		cluster.log = h.log
		h.timings.Trial, h.timings.TrialHold = 300*time.Millisecond, 100*time.Millisecond
		h.change = func(c *agent.Config) { c.Cluster = cluster }
	})
	v := natNetwork(t, h)
	var trials atomic.Int64
	h.network.CutWhenTried(func(cut bool) {
		if cut {
			trials.Add(1)
		}
		cluster.cut.Store(cut)
	})
	h.create(v)
	h.until("the node says that it was taken back", func(view *fsm.View) bool {
		problems := fsm.Nodes.Get(view, h.name).Network.Problems
		return len(problems) == 1 && strings.Contains(problems[0].Reason, "rolled back")
	})
	if got := trials.Load(); got != 3 {
		t.Errorf("the change was tried %d times, want 3", got)
	}
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	if len(cluster.asked) == 0 {
		t.Fatal("the leader was never asked for: the test is blind")
	}
	for i, end := range cluster.ends {
		if latest := cluster.asked[i].Add(h.timings.Trial - h.timings.TrialHold); end.IsZero() || end.After(latest) {
			t.Errorf("the leader would have been waited for until %s after the trial", end.Sub(latest))
		}
	}
}

func TestANetworkThatCutsOnlyThePrimaryLinkIsRolledBack(t *testing.T) {
	t.Parallel()
	var cut atomic.Bool
	h := one(t, func(h *host) {
		h.timings.TrialHold = time.Millisecond
		h.change = func(c *agent.Config) { c.PrimaryLinkWorks = func(context.Context) bool { return !cut.Load() } }
	})
	v := natNetwork(t, h)
	h.network.CutWhenTried(cut.Store)
	h.create(v)
	h.until("the network is rolled back", func(view *fsm.View) bool {
		problems := fsm.Nodes.Get(view, h.name).Network.Problems
		return len(problems) == 1 && strings.Contains(problems[0].Reason, "rolled back")
	})
}

// dyingServers is a network whose DHCP servers keep exiting while failing is set.
type dyingServers struct {
	plugins.Network
	failing *atomic.Bool
}

func (d dyingServers) FailingServers() map[string]string {
	failing := map[string]string{}
	bridges, _ := d.Owned(context.Background())
	for _, bridge := range bridges {
		if d.failing.Load() {
			failing[bridge] = "dnsmasq keeps exiting"
		}
	}
	return failing
}

func TestADyingDHCPServerShowsOnItsNode(t *testing.T) {
	t.Parallel()
	var failing atomic.Bool
	h := one(t, func(h *host) {
		h.timings.Measure = 50 * time.Millisecond
		h.change = func(c *agent.Config) { c.Network = dyingServers{c.Network, &failing} }
	})
	h.run(natNetwork(t, h))
	for _, want := range [][]api.NetworkProblem{{{Network: "default/inside", Reason: "dnsmasq keeps exiting"}}, nil} {
		failing.Store(want != nil)
		h.until("the node reports it", func(v *fsm.View) bool { return slices.Equal(fsm.Nodes.Get(v, h.name).Network.Problems, want) })
	}
}
