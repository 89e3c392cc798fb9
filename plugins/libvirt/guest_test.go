package libvirt_test

import (
	"crypto/sha256"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/plugins"
	"github.com/debvisor/debvisor/plugins/bridge"
	"github.com/debvisor/debvisor/plugins/libvirt"
)

const bootTimeout = 4 * time.Minute

// readUntil reads the guest's console until a text appears.
func readUntil(t testing.TB, h plugins.Hypervisor, id, text string) string {
	t.Helper()
	return readTimes(t, h, id, text, 1)
}

// booted waits until the guest is ready for the n-th time: what it printed in
// former lives stays in the log of its console.
func booted(t testing.TB, h plugins.Hypervisor, id string, n int) {
	t.Helper()
	readTimes(t, h, id, "GUEST-READY", n)
}

func readTimes(t testing.TB, h plugins.Hypervisor, id, text string, times int) string {
	t.Helper()
	c, err := h.Console(t.Context(), id, true)
	if err != nil {
		t.Fatal(err)
	}
	timer := time.AfterFunc(bootTimeout, func() { _ = c.Close() })
	defer timer.Stop()
	defer func() { _ = c.Close() }()
	var seen strings.Builder
	p := make([]byte, 4096)
	for {
		n, err := c.Read(p)
		seen.Write(p[:n])
		if strings.Count(seen.String(), text) >= times {
			return seen.String()
		}
		if err != nil {
			t.Fatalf("the console ended (%v) before %q: %q", err, text, seen.String())
		}
	}
}

// importImage stores a file as an image of the pool.
func importImage(t testing.TB, s plugins.Storage, pool plugins.PoolSpec, path, format string) plugins.Stored {
	t.Helper()
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	sum := sha256.Sum256(content)
	image, err := s.ImportImage(t.Context(), pool, plugins.ImageSpec{
		ID: uuid.NewString(), Format: format, SHA256: hex.EncodeToString(sum[:]), SizeBytes: int64(len(content)),
	}, strings.NewReader(string(content)))
	if err != nil {
		t.Fatal(err)
	}
	return image
}

// makeBridge makes a bridge where the node's guests look for it.
func makeBridge(t testing.TB, m *machine, name string) *bridge.Network {
	t.Helper()
	ns, err := libvirt.NetNS(m.node.Socket)
	if err != nil || ns == "" {
		t.Fatalf("the node's network namespace is %q: %v", ns, err)
	}
	network, err := bridge.Open(bridge.Config{ClusterID: m.config.ClusterID, Dir: filepath.Join(filepath.Dir(m.config.StateDir), "networks"), NetNS: ns})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(network.Close)
	if _, err := network.Ensure(t.Context(), plugins.NetworkSpec{Bridge: name}, true); err != nil {
		t.Fatal(err)
	}
	return network
}

func TestAbsentDaemonNamesTheNextStep(t *testing.T) {
	t.Parallel()
	h, err := libvirt.Open(libvirt.Config{Socket: filepath.Join(t.TempDir(), "absent"), ClusterID: uuid.NewString(), StateDir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = h.Close() }()
	_, err = h.Probe(t.Context())
	e := api.AsError(err)
	if e == nil || e.Code != api.CodeUnavailable || !strings.Contains(e.Next, "libvirt-daemon-system") {
		t.Errorf("got %v, want CodeUnavailable that says what to install", err)
	}
}

func TestBadConfigurationsAreRefused(t *testing.T) {
	t.Parallel()
	good := libvirt.Config{ClusterID: "c", StateDir: t.TempDir()}
	for name, spoil := range map[string]func(*libvirt.Config){
		"accel": func(c *libvirt.Config) { c.Accel = "warp" }, "cluster": func(c *libvirt.Config) { c.ClusterID = "" },
		"socket": func(c *libvirt.Config) { c.Socket = "relative" }, "state": func(c *libvirt.Config) { c.StateDir = "" },
	} {
		config := good
		spoil(&config)
		if _, err := libvirt.Open(config); api.CodeOf(err) != api.CodeInvalid {
			t.Errorf("%s: got %v, want CodeInvalid", name, err)
		}
	}
}
