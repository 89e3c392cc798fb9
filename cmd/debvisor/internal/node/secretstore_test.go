//go:build linux

package node

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"
	"github.com/hashicorp/go-hclog"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/rpc"
	"github.com/debvisor/debvisor/cluster"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/plugintest"
)

// oneNode is a cluster of one, with a VM of its own that refers to a secret.
func oneNode(t *testing.T) (*cluster.Server, *api.VM) {
	t.Helper()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	config := cluster.Config{DataDir: t.TempDir(), Listener: l, Listen: l.Addr().String(), Advertise: l.Addr().String(), Version: "test", Logger: hclog.NewNullLogger(),
		OnFatal: func(f cluster.Fatal) { t.Errorf("the node ends: %v", f) }}
	if _, err := cluster.Init(config, cluster.InitOptions{Name: "node1", Region: "here", Key: fsm.KeyCreate{Name: "admin", Hash: strings.Repeat("ab", 32), Role: api.RoleAdmin}}); err != nil {
		t.Fatal(err)
	}
	server, err := cluster.Open(config)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
		defer cancel()
		if err := server.Shutdown(ctx); err != nil {
			t.Errorf("shut down: %v", err)
		}
	})
	ready, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	if err := server.WaitReady(ready); err != nil {
		t.Fatal(err)
	}
	must := func(e fsm.Entry, err error) { t.Helper(); propose(t, server, e, err) }
	must(fsm.Tenants.Put(&api.Tenant{Meta: api.Meta{Name: "other"}}))
	storeSecret(t, server, "default/db.root", []byte("first"))
	must(fsm.VMs.Put(&api.VM{Meta: api.Meta{Name: "web", Tenant: api.DefaultTenant}, CPUs: 1, MemoryBytes: 64 * api.MiB, Power: api.PowerOff,
		CloudInit: &api.CloudInit{Files: []api.CloudInitFile{{Path: "/key", ContentSecret: "db.root"}}}}))
	vm := fsm.VMs.Get(server.State().Read(), "default/web")
	must(fsm.RegisterNode.Entry(fsm.NodeRegister{ID: server.Self().ID, Nonce: "n", Address: l.Addr().String()}), nil)
	node := fsm.Nodes.Get(server.State().Read(), "node1")
	must(fsm.AssignInstance.Entry(fsm.Assignment{VM: vm.ID, Node: "node1", Epoch: node.Epoch, Decision: api.Decision{Node: "node1", Summary: "test"}}), nil)
	return server, vm
}

func propose(t *testing.T, server *cluster.Server, e fsm.Entry, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
	e.By, e.RequestID = "key:admin", uuid.NewString()
	out, err := server.Propose(t.Context(), e)
	if err != nil || out.Err != nil {
		t.Fatalf("%s: %v, %v", e.Op, err, out.Err)
	}
}

func storeSecret(t *testing.T, server *cluster.Server, key string, value []byte) {
	t.Helper()
	sealed, err := server.SealSecret(t.Context(), &rpc.SecretSealing{Key: key, RequestID: uuid.NewString(), Value: value})
	if err != nil {
		t.Fatal(err)
	}
	tenant, name, _ := strings.Cut(key, "/")
	propose(t, server, fsm.StoreSecret.Entry(fsm.SecretStore{Tenant: tenant, Name: name, SizeBytes: int64(len(value)), Ciphertext: sealed.Ciphertext, DataKey: sealed.DataKey, KeyID: sealed.KeyID}), nil)
}

func TestTheSealedStoreKeepsTheContract(t *testing.T) {
	t.Parallel()
	server, vm := oneNode(t)
	plugintest.SecretStore(t, func(*testing.T) plugintest.SecretStoreHarness {
		return plugintest.SecretStoreHarness{
			Store:   sealedStore{server},
			Place:   plugins.SecretPlace{Tenant: api.DefaultTenant, Path: "db/root", VM: vm.ID},
			Missing: plugins.SecretPlace{Tenant: api.DefaultTenant, Path: "db/none", VM: vm.ID},
			Foreign: plugins.SecretPlace{Tenant: "other", Path: "db/root", VM: vm.ID},
			Put: func(t *testing.T, at plugins.SecretPlace, value []byte) {
				storeSecret(t, server, api.Key(at.Tenant, api.SecretName(at.Path)), value)
			},
		}
	})
}

// TestCredentialsAreReadFromTheirDirectoryOnly: no name and no link leads out of
// it, and what others may write proves nothing.
func TestCredentialsAreReadFromTheirDirectoryOnly(t *testing.T) {
	t.Parallel()
	dir, elsewhere := t.TempDir(), filepath.Join(t.TempDir(), "canary")
	write := func(path, text string, mode os.FileMode) {
		if err := os.WriteFile(path, []byte(text), mode); err != nil {
			t.Fatal(err)
		}
		if err := os.Chmod(path, mode); err != nil {
			t.Fatal(err)
		}
	}
	write(elsewhere, "canary-elsewhere", 0o600)
	write(filepath.Join(dir, "token"), "hvs.mine", 0o600)
	write(filepath.Join(dir, "open"), "canary-open", 0o666)
	write(filepath.Join(dir, "huge"), strings.Repeat("c", credentialBytesMax+1), 0o600)
	for name, to := range map[string]string{"link": elsewhere, "relative": "../" + filepath.Base(filepath.Dir(elsewhere)) + "/canary"} {
		if err := os.Symlink(to, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Mkdir(filepath.Join(dir, "folder"), 0o700); err != nil {
		t.Fatal(err)
	}
	read := func(dir, name string) (string, error) {
		raw, err := readCredential(dir, &api.SecretStore{Meta: api.Meta{Name: "vault"}, Auth: api.SecretStoreAuth{Method: api.StoreAuthToken, File: name}})
		return string(raw), err
	}
	if got, err := read(dir, "token"); err != nil || got != "hvs.mine" {
		t.Errorf("token: %q, %v", got, err)
	}
	for name, says := range map[string]string{"none": "does not exist", "open": "is writable by other users (mode 0666)",
		"huge": "larger than 16384 bytes", "link": "is not a regular file", "relative": "is not a regular file",
		"folder": "is not a regular file", elsewhere: "is not a regular file"} {
		if got, err := read(dir, name); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), "canary-") || got != "" {
			t.Errorf("%s: %q, %v; want %q", name, got, err, says)
		}
	}
	if _, err := read(filepath.Join(dir, "nowhere"), "token"); api.CodeOf(err) != api.CodeUnavailable || !strings.Contains(err.Error(), "cannot be opened") {
		t.Errorf("no directory: %v", err)
	}
}
