// Package statetest is a state machine with one DNS zone, for tests of the loops. Its secrets are not encrypted.
package statetest

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
)

// The zone, its TSIG key in base64, and the only node.
const (
	Domain = "shop.test"
	Key    = "dGhlIGtleSBvZiBzaG9wLnRlc3QsIGZvciB0ZXN0cyE="
	Node   = "node1"
)

// Cluster implements signing.Leader.
type Cluster struct {
	t     testing.TB
	state *fsm.FSM
	mu    sync.Mutex
	log   []fsm.Committed
}

// New creates the zone "shop". Its key "key" may transfer it and update every host.
func New(t testing.TB) *Cluster {
	const id = "00000001-0000-4000-8000-000000000000"
	c := &Cluster{t: t, state: fsm.New()}
	c.Must(fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: id, Region: "here", Version: fsm.VersionMax,
		Node: fsm.NodeJoin{ID: id, Name: Node, Address: "127.0.0.1:1"},
		Key:  fsm.KeyCreate{Name: "root", Hash: strings.Repeat("ab", 32), Role: api.RoleAdmin}}), nil)
	config := *fsm.Configs.Get(c.state.Read(), api.ConfigName)
	config.DNSNodes = []string{Node}
	c.Must(fsm.Configs.Put(&config))
	c.StoreKey(Key)
	c.Must(fsm.DNSZones.Put(&api.DNSZone{Meta: Named("shop"), Domain: Domain,
		Keys: []api.TSIGKey{{Name: "key", Secret: "tsig", Transfer: true, Update: []string{"*"}}}}))
	return c
}

// Named names an object of the default tenant.
func Named(name string) api.Meta { return api.Meta{Tenant: api.DefaultTenant, Name: name} }

// StoreKey replaces the value of the TSIG key.
func (c *Cluster) StoreKey(value string) {
	c.Must(fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: "tsig", SizeBytes: int64(len(value)),
		Ciphertext: []byte(value), DataKey: []byte("d"), KeyID: "k"}), nil)
}

// Edit changes the zone.
func (c *Cluster) Edit(change func(z *api.DNSZone)) {
	z := *fsm.DNSZoneOf(c.state.Read(), Domain)
	change(&z)
	c.Must(fsm.DNSZones.Put(&z))
}

// Add stores a record set.
func (c *Cluster) Add(host, recordType string, values ...string) {
	name := api.DNSRecordName("shop", host, recordType, func(string) bool { return false })
	c.Must(fsm.DNSRecords.Put(&api.DNSRecord{Meta: Named(name), Zone: "shop", Host: host, Type: recordType, Values: values}))
}

// ZoneState returns the serial and the keys of the zone.
func (c *Cluster) ZoneState() *api.DNSState { return fsm.DNSStates.Get(c.state.Read(), Domain) }

// Must commits an entry, and fails the test if err is not nil or the entry is refused.
func (c *Cluster) Must(e fsm.Entry, err error) {
	c.t.Helper()
	if err != nil {
		c.t.Fatal(err)
	}
	if out, err := c.Propose(context.Background(), e); err != nil || out.Err != nil {
		c.t.Fatalf("%s: %v, %v", e.Op, err, out.Err)
	}
}

// Propose applies an entry. A refusal is in the outcome.
func (c *Cluster) Propose(_ context.Context, e fsm.Entry) (fsm.Outcome, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.Time = time.Now().UTC()
	data, err := e.Encode()
	if err != nil {
		return fsm.Outcome{}, err
	}
	c.log = append(c.log, fsm.Committed{Index: uint64(len(c.log)) + 1, Term: 1, Data: data})
	outcomes, _, err := c.state.ApplyBatch(c.log[len(c.log)-1:])
	if err != nil {
		return fsm.Outcome{}, err
	}
	return outcomes[0], nil
}

// Replica returns a state machine that has applied the log up to an index.
func (c *Cluster) Replica(index uint64) *fsm.FSM {
	c.mu.Lock()
	defer c.mu.Unlock()
	replica := fsm.New()
	if _, _, err := replica.ApplyBatch(c.log[:index]); err != nil {
		c.t.Fatal(err)
	}
	return replica
}

// Seal wraps a value for Secret.
func Seal(_ context.Context, _ string, value []byte) (fsm.Sealed, error) {
	return fsm.Sealed{Ciphertext: value, DataKey: []byte("d"), KeyID: "k"}, nil
}

// Secret returns a secret that the node may read.
func (c *Cluster) Secret(_ context.Context, domain, key string) ([]byte, uint64, error) {
	view := c.state.Read()
	if !fsm.MayReadDNSSecret(view, Node, domain, key) {
		return nil, 0, api.Errorf(api.CodeUnavailable, "the node may not read this key")
	}
	row := fsm.SealedSecrets.Get(view, key)
	return row.Ciphertext, row.Version, nil
}

// State returns the state machine.
func (c *Cluster) State() *fsm.FSM { return c.state }

// Now is the cluster's time.
func (c *Cluster) Now(*fsm.View) time.Time { return time.Now() }

// Log discards everything.
func (c *Cluster) Log() hclog.Logger { return hclog.NewNullLogger() }

// Wait blocks for d unless it is negative, or until woken closes, and reports whether ctx continues.
func (c *Cluster) Wait(ctx context.Context, d time.Duration, woken <-chan struct{}) bool {
	var elapsed <-chan time.Time
	if d >= 0 {
		elapsed = time.After(d)
	}
	select {
	case <-ctx.Done():
	case <-elapsed:
	case <-woken:
	}
	return ctx.Err() == nil
}
