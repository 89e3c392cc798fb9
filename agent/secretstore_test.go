package agent_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// outside is a store of secrets outside of the cluster.
type outside struct {
	mu       sync.Mutex // guards the rest
	values   map[string]plugins.SecretValue
	err      error // instead of answers
	opened   int
	closed   int
	reads    int
	since    time.Time // of the last read
	proved   []string  // what the agent proved itself with
	accesses []api.Access
}

func (o *outside) with(h *host) {
	h.timings.Secrets = 20 * time.Millisecond
	h.change = func(c *agent.Config) {
		c.OpenStore = func(_ *api.SecretStore, credential func(context.Context) ([]byte, error)) (plugins.SecretStore, error) {
			o.set(func() { o.opened++ })
			return &outsideStore{o, credential}, nil
		}
		c.Credential = func(_ context.Context, vmID string, row *api.SecretStore) ([]byte, error) {
			return []byte(row.Auth.Role + " for " + vmID), nil
		}
		c.SecretRead = func(a api.Access) { o.set(func() { o.accesses = append(o.accesses, a) }) }
	}
}

func (o *outside) set(change func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	change()
}

func (o *outside) put(at, value string, version uint64) {
	o.set(func() { o.values[at] = plugins.SecretValue{Value: []byte(value), Version: version} })
}

// outsideStore is the store as it was opened once.
type outsideStore struct {
	*outside
	credential func(context.Context) ([]byte, error)
}

func (s *outsideStore) Read(ctx context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	proof, err := s.credential(ctx)
	if err != nil {
		return plugins.SecretValue{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.reads++
	s.since = at.Since
	s.proved = append(s.proved, string(proof))
	value, ok := s.values[at.Tenant+"/"+at.Path+"#"+at.Field]
	if !ok && s.err == nil {
		return value, api.Errorf(api.CodeNotFound, "has nothing there").On(api.KindSecretStore, "vault")
	}
	return value, s.err
}

func (s *outsideStore) Version(_ context.Context, at plugins.SecretPlace) (uint64, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.values[at.Tenant+"/"+at.Path+"#"+at.Field].Version, s.err
}

func (s *outsideStore) Close(context.Context) error {
	s.set(func() { s.closed++ })
	return nil
}

func (h *host) declareStore(role string) {
	h.t.Helper()
	row := api.SecretStore{Meta: api.Meta{Name: "vault"}, Address: "https://vault.invalid:8200", Auth: api.SecretStoreAuth{Method: api.StoreAuthAppRole, Role: role, File: "id"}}
	if have := fsm.SecretStores.Get(h.log.f.Read(), "vault"); have != nil {
		row.Meta = have.Meta
	}
	put, err := fsm.SecretStores.Put(&row)
	if err != nil {
		h.t.Fatal(err)
	}
	h.log.must(h.t, put)
}

func storedVM(name string) api.VM {
	v := vm(name)
	v.CloudInit = &api.CloudInit{Users: []api.CloudInitUser{{Name: "root", PasswordHashSecret: "vault/db/root#hash"}}}
	return v
}

func newOutside() *outside { return &outside{values: map[string]plugins.SecretValue{}} }

func TestAGuestStartsWithAValueOfAStoreOutsideAndTellsWhenItWasReplaced(t *testing.T) {
	t.Parallel()
	o := newOutside()
	h := one(t, o.with)
	h.declareStore("one")
	id := h.create(storedVM("web"))
	h.until("the reason names secret and field", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return strings.Contains(i.Reason, "cloud_init.users[0].password_hash") &&
			strings.Contains(i.Reason, "secret vault/db/root#hash is unavailable") && strings.Contains(i.Reason, "has nothing there")
	})
	o.put("default/db/root#hash", "$6$salt$canary", 7)
	h.untilState(id, api.InstanceRunning)
	changed := "secret vault/db/root#hash has changed; the cloud-init drive gets it at the next start"
	o.put("default/db/root#hash", "$6$salt$canarytwo", 8)
	h.until("the change is told of", func(v *fsm.View) bool { return slices.Contains(fsm.Instances.Get(v, id).Pending, changed) })
	h.until("its row has the version, for hooks to follow", func(v *fsm.View) bool {
		return fsm.Instances.Get(v, id).StoredSecrets["vault/db/root#hash"] == 8
	})
	o.set(func() { o.err = api.Errorf(api.CodeUnavailable, "is sealed") })
	h.end()
	h.start()
	o.set(func() { o.err = nil })
	h.until("it is told of after a restart of the agent", func(v *fsm.View) bool { return slices.Contains(fsm.Instances.Get(v, id).Pending, changed) })
	h.power("web", api.PowerOff)
	h.untilState(id, api.InstanceStopped)
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	h.until("nothing is pending after the next start", func(v *fsm.View) bool { return len(fsm.Instances.Get(v, id).Pending) == 0 })
	o.set(func() {
		if !slices.ContainsFunc(o.accesses, func(a api.Access) bool {
			return a.Object == "default/vault/db/root#hash" && a.Reason == "for vm/default/web" && a.Verb == "reveal" && a.By == "node:node1" && a.Code == ""
		}) || !slices.ContainsFunc(o.accesses, func(a api.Access) bool { return a.Code == api.CodeNotFound }) {
			t.Errorf("told of %+v", o.accesses)
		}
	})
	records, _ := h.log.f.Recent(0, 10000)
	for _, r := range records {
		for _, c := range r.Changes {
			if strings.Contains(string(c.After), "canary") {
				t.Errorf("%s holds a value", c.Kind)
			}
		}
	}
}

func TestAStoreOutsideIsOpenedAnewWhenItIsDeclaredAnewAndClosedWhenNobodyNeedsIt(t *testing.T) {
	t.Parallel()
	o := newOutside()
	o.put("default/db/root#hash", "$6$salt$hash", 1)
	h := one(t, o.with)
	h.declareStore("one")
	id := h.create(storedVM("web"))
	h.untilState(id, api.InstanceRunning)
	h.declareStore("two")
	counted := func(what string, opened, closed int) {
		t.Helper()
		h.until(what, func(*fsm.View) bool {
			o.mu.Lock()
			defer o.mu.Unlock()
			return o.opened == opened && o.closed == closed
		})
	}
	counted("it was opened anew", 2, 1)
	h.log.must(t, fsm.VMs.Delete(api.DefaultTenant, "web", fsm.VMs.Get(h.log.f.Read(), "default/web").Modified))
	counted("it is closed", 2, 2)
	o.set(func() {
		if len(o.proved) == 0 || o.proved[0] != "one for "+id {
			t.Errorf("proved with %q", o.proved)
		}
	})
	h.end()
	counted("and stays closed", 2, 2)
}

func TestAStoreOutsideIsClosedWhenTheAgentEnds(t *testing.T) {
	t.Parallel()
	o := newOutside()
	o.put("default/db/root#hash", "$6$salt$hash", 1)
	h := one(t, o.with)
	h.declareStore("one")
	h.untilState(h.create(storedVM("web")), api.InstanceRunning)
	h.end()
	o.set(func() {
		if o.opened != 1 || o.closed != 1 {
			t.Errorf("opened %d times, closed %d times", o.opened, o.closed)
		}
	})
}
