package agent_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/agent"
	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
)

// putSecret gives a secret a value, which sealed is no more than itself.
func (h *host) putSecret(name, value string) {
	h.t.Helper()
	h.log.must(h.t, fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: name, SizeBytes: int64(len(value)),
		Ciphertext: []byte(value), DataKey: []byte("key"), KeyID: "k"}))
}

// sealed is the cluster's secrets as the log has them.
type sealed struct{ log *log }

func (s sealed) Read(_ context.Context, at plugins.SecretPlace) (plugins.SecretValue, error) {
	row := fsm.SealedSecrets.Get(s.log.f.Read(), api.Key(at.Tenant, api.SecretName(at.Path)))
	if row == nil || fsm.Instances.Get(s.log.f.Read(), at.VM) == nil {
		return plugins.SecretValue{}, api.Errorf(api.CodeUnavailable, "no voter answers")
	}
	return plugins.SecretValue{Value: row.Ciphertext, Version: row.Version}, nil
}

func (sealed) Version(context.Context, plugins.SecretPlace) (uint64, error) {
	return 0, errors.ErrUnsupported
}

func (sealed) Close(context.Context) error { return nil }

// withSecrets lets the agent ask for values.
func withSecrets(h *host) {
	h.change = func(c *agent.Config) { c.Sealed = sealed{h.log} }
}

func secretVM(name string) api.VM {
	v := vm(name)
	v.CloudInit = &api.CloudInit{Users: []api.CloudInitUser{{Name: "root", PasswordHashSecret: "db.root"}},
		Files: []api.CloudInitFile{{Path: "/etc/key", ContentSecret: "tls"}}}
	return v
}

func TestAGuestStartsWithSecretsAndTellsOfThoseThatChanged(t *testing.T) {
	t.Parallel()
	h := one(t, withSecrets)
	h.putSecret("db.root", "not a hash\n")
	h.putSecret("tls", "PRIVATE KEY")
	id := h.create(secretVM("web"))
	h.until("the reason names field, secret and remedy, and not the value", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return strings.Contains(i.Reason, "cloud_init.users[0].password_hash") &&
			strings.Contains(i.Reason, "db/root does not contain a password hash") &&
			strings.Contains(i.Reason, "debvisor secret put db/root") && !strings.Contains(i.Reason, "not a hash")
	})
	h.putSecret("db.root", "$6$salt$hash\n")
	h.untilState(id, api.InstanceRunning)
	if p := h.instance(id).Pending; len(p) != 0 {
		t.Errorf("pending %q", p)
	}
	changed := "secret tls has changed; the cloud-init drive gets it at the next start"
	h.putSecret("tls", "ANOTHER KEY")
	h.until("the change is told of", func(v *fsm.View) bool { return slices.Contains(fsm.Instances.Get(v, id).Pending, changed) })
	h.end()
	h.start()
	h.until("it is told of after a restart of the agent", func(v *fsm.View) bool { return slices.Contains(fsm.Instances.Get(v, id).Pending, changed) })
	h.power("web", api.PowerOff)
	h.untilState(id, api.InstanceStopped)
	h.power("web", api.PowerOn)
	h.untilState(id, api.InstanceRunning)
	h.until("nothing is pending after the next start", func(v *fsm.View) bool { return len(fsm.Instances.Get(v, id).Pending) == 0 })
	records, _ := h.log.f.Recent(0, 10000)
	for _, r := range records {
		for _, c := range r.Changes {
			if c.Kind != "sealed_secret" && (strings.Contains(string(c.After), "PRIVATE KEY") || strings.Contains(string(c.After), "$6$salt")) {
				t.Errorf("%s holds a value", c.Kind)
			}
		}
	}
}

func TestAGuestWaitsForASecretThatCannotBeHad(t *testing.T) {
	t.Parallel()
	h := one(t) // and nobody to ask
	h.putSecret("db.root", "$6$salt$hash")
	h.putSecret("tls", "PRIVATE KEY")
	id := h.create(secretVM("web"))
	h.until("the reason says so", func(v *fsm.View) bool {
		i := fsm.Instances.Get(v, id)
		return i.State != api.InstanceRunning && strings.Contains(i.Reason, "this node cannot read secrets")
	})
}
