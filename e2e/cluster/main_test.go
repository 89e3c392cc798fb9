package cluster_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/examples"
	"github.com/debvisor/debvisor/e2e/lab"
)

// binaryOnHost is where a lab.Host has the binary under test.
const binaryOnHost = "/usr/bin/debvisor"

func TestMain(m *testing.M) {
	if lab.OnHost() {
		if err := os.Setenv(harness.BinaryEnv, binaryOnHost); err != nil {
			panic(err)
		}
	}
	os.Exit(harness.Main(m))
}

// firstVM returns a copy of the smallest file that the manual applies, with the image tiny.
func firstVM(t *testing.T) string {
	t.Helper()
	file, err := examples.WriteTiny(filepath.Join(harness.Root(t), "docs/examples/first-vm.hcl"), t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// tenants is the access to tenants, the simplest kind.
func tenants(c *client.Client) client.Objects[api.Tenant, *api.Tenant] {
	return client.Resource[api.Tenant](c, api.KindTenant)
}

// instanceOf is the instance of a VM of the default tenant, as whatever was told
// before has made it, by whichever node; nil when there is none, or no answer.
func instanceOf(t *testing.T, c *client.Client, vm string) *api.Instance {
	t.Helper()
	list, err := client.Resource[api.Instance](c, api.KindInstance).All(t.Context(), client.ListOptions{})
	if err != nil {
		t.Logf("list instances: %v", err)
		return nil
	}
	for i := range list.Items {
		if list.Items[i].VM == api.Key(api.DefaultTenant, vm) {
			return &list.Items[i]
		}
	}
	return nil
}

// waitRunning waits until the instance of a VM runs and its start is known.
func waitRunning(t *testing.T, c *client.Client, vm string, timeout time.Duration) *api.Instance {
	t.Helper()
	var i *api.Instance
	harness.Until(t, timeout, "vm "+vm+" runs", func() (bool, string) {
		if i = instanceOf(t, c, vm); i == nil {
			return false, "it has no instance"
		}
		return i.State == api.InstanceRunning && !i.StartedAt.IsZero(), i.State + " " + i.Reason
	})
	return i
}
