package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

// TestHooksFollowInTheEntryOfTheValue, once for each, and not the first value.
func TestHooksFollowInTheEntryOfTheValue(t *testing.T) {
	t.Parallel()
	m := fsmtest.NewMachine()
	do := func(says string, e fsm.Entry, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		e.Time, e.By = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), "key:root"
		out, _, err := m.Append(e)
		if err != nil {
			t.Fatal(err)
		}
		if (out.Err == nil) != (says == "") || !strings.Contains(fmt.Sprint(out.Err), says) {
			t.Fatalf("%s %s: got %v, want %q", e.Op, e.Body, out.Err, says)
		}
	}
	secret := func(name string) {
		t.Helper()
		do("", fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: api.DefaultTenant, Name: name, SizeBytes: 1, Ciphertext: []byte("c"), DataKey: []byte("d"), KeyID: "k1"}), nil)
	}
	hook := func(says string, h *api.SecretHook) {
		t.Helper()
		h.Tenant = api.DefaultTenant
		e, err := fsm.SecretHooks.Put(h)
		do(says, e, err)
	}
	tasks := func() []string {
		var out []string
		for task := range fsm.Tasks.All(m.FSM.Read()) {
			out = append(out, task.Verb+" "+task.Object+" "+string(task.Args))
		}
		slices.Sort(out)
		return out
	}
	do("", fsm.InitCluster.Entry(fsm.ClusterInit{ClusterID: "11111111-1111-4111-8111-111111111111", Region: "here", Version: fsm.VersionMin,
		Node: fsm.NodeJoin{ID: "00000001-0000-4000-8000-000000000000", Name: "node1", Address: "127.0.0.1:7443"},
		Key:  fsm.KeyCreate{Name: "root", Hash: strings.Repeat("a1", 32), Role: api.RoleAdmin}}), nil)
	told := api.SecretHook{Meta: api.Meta{Name: "told"}, Secrets: []string{"db/*"}, URL: "https://hooks.example/a", SignWith: "hooks.key"}
	hook("hooks/key", &told)
	secret("hooks.key")
	hook("", &told)
	for _, name := range []string{"restarts", "again"} {
		hook("", &api.SecretHook{Meta: api.Meta{Name: name}, Secrets: []string{"db/root"}, RestartVMs: true})
	}
	secret("db.root") // nobody had one before
	secret("db.other")
	for name, power := range map[string]string{"on": api.PowerOn, "off": api.PowerOff} {
		e, err := fsm.VMs.Put(&api.VM{Meta: api.Meta{Tenant: api.DefaultTenant, Name: name}, CPUs: 1, MemoryBytes: 64 * api.MiB, Power: power,
			CloudInit: &api.CloudInit{Users: []api.CloudInitUser{{Name: "u", PasswordHashSecret: "db.root"}}}})
		do("", e, err)
	}
	secret("hooks.key")
	if got := tasks(); len(got) != 0 {
		t.Fatalf("nothing was to follow: %q", got)
	}
	secret("db.root")
	if got, want := tasks(), []string{`secret.hook default/told {"secret":"db.root","version":2}`, "vm.restart default/on "}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	do("secret hook told", fsm.DropSecret.Entry(fsm.SecretDrop{Tenant: api.DefaultTenant, Name: "hooks.key"}), nil)
}

func TestAHookRestartsInTurnUnlessItSaysOtherwise(t *testing.T) {
	t.Parallel()
	for want, setting := range map[string]*bool{api.TaskSecretRestart: nil, api.TaskRestart: new(false)} {
		t.Run(want, func(t *testing.T) {
			g := newRack(t)
			store := fsm.SecretStore{Tenant: api.DefaultTenant, Name: "db", SizeBytes: 1, Ciphertext: []byte("c"),
				DataKey: []byte("d"), KeyID: "k1"}
			g.do(fsm.StoreSecret.Entry(store))
			user := vm("user")
			user.Disks, user.CloudInit = nil, &api.CloudInit{UserDataSecret: "db"}
			put(g.cluster, fsm.VMs.Put, user)
			put(g.cluster, fsm.SecretHooks.Put, api.SecretHook{Meta: api.Meta{Name: "all", Tenant: api.DefaultTenant},
				Secrets: []string{"db"}, RestartVMs: true, OneAtATime: setting})
			g.do(fsm.StoreSecret.Entry(store))
			if tasks := slices.Collect(fsm.Tasks.All(g.f.Read())); len(tasks) != 1 || tasks[0].Verb != want {
				t.Errorf("want one task %s, got %+v", want, tasks)
			}
		})
	}
}
