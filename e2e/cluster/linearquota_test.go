//go:build e2e

package cluster_test

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	quotaClients = 3
	quotaVMs     = 3
	quotaTenant  = "bounded"
	quotaPause   = 400 * time.Millisecond
)

// boundedTenant has clients make and delete VMs in a tenant that may have few of them.
func boundedTenant(ctx context.Context, t *testing.T, clients *sync.WaitGroup, from func(i int) *client.Client) *book {
	t.Helper()
	b := &book{name: "quota", step: withinQuota, began: time.Now(),
		wants: map[string]int{"make": 10, "make limit": 5, "delete": 5, "list": 20}}
	most := int64(quotaVMs)
	if _, err := tenants(from(0)).Put(ctx, &api.Tenant{Meta: api.Meta{Name: quotaTenant}, Quota: &api.Quota{VMs: &most}}); err != nil {
		t.Fatal(err)
	}
	for i := range quotaClients {
		conn := from(i)
		clients.Go(func() { fillUp(ctx, b, conn, i) })
	}
	return b
}

// withinQuota: the state are the names of the VMs. One more is refused when there are as many
// as the quota allows, and only then.
func withinQuota(state string, d deed, a answer) (bool, string) {
	names := strings.Fields(state)
	at := slices.Index(names, d.name)
	switch {
	case d.what == "list":
		return a.value == state, state
	case d.what == "make" && len(names) == quotaVMs:
		return a.code == api.CodeLimit, state
	case d.what == "make":
		return a.code == "" && at < 0, listed(append(names, d.name))
	case at < 0:
		return a.code != "", state
	}
	return a.code == "", listed(slices.Delete(names, at, at+1))
}

func listed(names []string) string {
	slices.Sort(names)
	return strings.Join(names, " ")
}

// fillUp lists the VMs and makes or deletes one, until ctx ends.
func fillUp(ctx context.Context, b *book, conn *client.Client, id int) {
	vms := client.Resource[api.VM](conn, api.KindVM)
	for n := 0; ctx.Err() == nil; n++ {
		rest(ctx, quotaPause)
		there, err := b.do(id, deed{what: "list", key: quotaTenant}, func(client.Option) (string, error) {
			list, err := vms.List(context.Background(), client.ListOptions{Tenant: quotaTenant})
			if err != nil {
				return "", err
			}
			var names []string
			for i := range list.Items {
				names = append(names, list.Items[i].Name)
			}
			return listed(names), nil
		})
		if err != nil {
			continue
		}
		d := deed{what: "make", key: quotaTenant, name: fmt.Sprintf("vm-%d-%d", id, n), request: rand.Text()}
		if names := strings.Fields(there); len(names) > 0 && mathrand.IntN(5) < 2 {
			d.what, d.name = "delete", names[mathrand.IntN(len(names))]
		}
		_, _ = b.do(id, d, func(o client.Option) (string, error) {
			if d.what == "delete" {
				return "", vms.Delete(context.Background(), quotaTenant, d.name, 0, o)
			}
			_, err := vms.Put(context.Background(), restingVM(quotaTenant, d.name), o)
			return "", err
		})
	}
}

// restingVM is a VM that is off, and costs no node anything.
func restingVM(tenant, name string) *api.VM {
	return &api.VM{Meta: api.Meta{Tenant: tenant, Name: name}, Power: api.PowerOff, CPUs: 1, MemoryBytes: 32 * api.MiB, Graphics: "none"}
}

// TestModelCatchesAQuotaThatIsExceeded shows that the check of quotas can fail.
func TestModelCatchesAQuotaThatIsExceeded(t *testing.T) {
	t.Parallel()
	op := func(what, name string, a answer) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: what, key: quotaTenant, name: name}, Output: a}
	}
	done, full := answer{}, answer{code: api.CodeLimit}
	three := []porcupine.Operation{op("make", "a", done), op("make", "b", done), op("make", "c", done)}
	for _, test := range []struct {
		name string
		then []porcupine.Operation
		want bool
	}{
		{"full, and free again", []porcupine.Operation{op("make", "d", full), op("delete", "a", done), op("make", "d", done), op("list", "", answer{value: "b c d"})}, true},
		{"one too many", []porcupine.Operation{op("make", "d", done)}, false},
		{"refused although one is free", []porcupine.Operation{op("delete", "a", done), op("make", "d", full)}, false},
		{"deleted twice", []porcupine.Operation{op("delete", "a", done), op("delete", "a", done)}, false},
		{"one is lost", []porcupine.Operation{op("list", "", answer{value: "a b"})}, false},
	} {
		if got := lawful(withinQuota, slices.Concat(three, test.then)...); got != test.want {
			t.Errorf("%s: the model takes it: %v, want %v", test.name, got, test.want)
		}
	}
}
