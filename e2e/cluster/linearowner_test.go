//go:build e2e

package cluster_test

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
)

const (
	ownerClients = 2
	ownerPause   = 500 * time.Millisecond
	ownerVM      = "on-the-move"
)

// movedVM has clients migrate a VM that runs, and look where it is. It is for runs
// that remove no node: one that owns the VM could not go.
func movedVM(ctx context.Context, t *testing.T, clients *sync.WaitGroup, from func(i int) *client.Client) *book {
	t.Helper()
	b := &book{name: "instance", step: oneOwnerAGen, began: time.Now(), wants: map[string]int{"see": 30, "move": 5}}
	vm := restingVM(api.DefaultTenant, ownerVM)
	vm.Power = api.PowerOn
	made, err := client.Resource[api.VM](from(0), api.KindVM).Put(ctx, vm)
	if err != nil {
		t.Fatal(err)
	}
	for i := range ownerClients {
		conn := from(i + 1)
		clients.Go(func() { move(ctx, b, conn, i, made.ID) })
	}
	return b
}

// oneOwnerAGen: the state is the gen of an instance and who owns it. Gens only grow, and each has
// one owner, who may lose it.
func oneOwnerAGen(state string, d deed, a answer) (bool, string) {
	if d.what != "see" {
		return true, state // the task comes later, or not at all
	}
	var was, is uint64
	var had, has string
	_, _ = fmt.Sscan(state, &was, &had) // nothing there: gen 0
	_, _ = fmt.Sscan(a.value, &is, &has)
	return is > was || is == was && (has == had || has == ""), a.value
}

// owned is what oneOwnerAGen has of an instance.
func owned(i *api.Instance) string { return fmt.Sprint(i.Gen, " ", i.Owner) }

// move looks where the VM is, and asks for its migration, until ctx ends.
func move(ctx context.Context, b *book, conn *client.Client, id int, vm string) {
	for n := 0; ctx.Err() == nil; n++ {
		rest(ctx, ownerPause)
		_, _ = b.do(id, deed{what: "see", key: vm}, func(client.Option) (string, error) {
			i, _, err := client.Resource[api.Instance](conn, api.KindInstance).Get(context.Background(), "", vm, client.ReadOptions{})
			if api.CodeOf(err) == api.CodeNotFound {
				return "", nil // it has no place yet
			}
			if err != nil {
				return "", err
			}
			return owned(i), nil
		})
		if n%4 != 0 {
			continue
		}
		_, _ = b.do(id, deed{what: "move", key: vm, request: rand.Text()}, func(o client.Option) (string, error) {
			_, err := conn.MigrateVM(context.Background(), "", ownerVM, api.MigrateArgs{}, o)
			return "", err
		})
	}
}

// owners follows the instances in a journal.
type owners struct {
	now   map[string]string // as owned has them
	moves int
}

func (o *owners) see(t *testing.T, r *api.Record) {
	t.Helper()
	for _, change := range r.Changes {
		if change.Kind != api.KindInstance || len(change.After) == 0 {
			continue
		}
		var i api.Instance
		if err := json.Unmarshal(change.After, &i); err != nil {
			t.Errorf("entry %d: %v", r.Index, err)
		}
		was, is := o.now[change.Key], owned(&i)
		if legal, _ := oneOwnerAGen(was, deed{what: "see"}, answer{value: is}); !legal {
			t.Errorf("entry %d (%s): instance %s was at gen and owner %q, and is at %q", r.Index, r.Op, change.Key, was, is)
		}
		if was != "" && was != is && i.Owner != "" {
			o.moves++
		}
		o.now[change.Key] = is
	}
}

// TestModelCatchesASecondOwner shows that the check of owners can fail.
func TestModelCatchesASecondOwner(t *testing.T) {
	t.Parallel()
	see := func(gen uint64, owner string) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: "see"}, Output: answer{value: owned(&api.Instance{Gen: gen, Owner: owner})}}
	}
	for _, test := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"moved, lost, placed again", []porcupine.Operation{see(7, "node1"), see(7, "node1"), see(8, "node2"), see(8, ""), see(10, "node1")}, true},
		{"two owners of one gen", []porcupine.Operation{see(7, "node1"), see(7, "node2")}, false},
		{"it comes back under the same gen", []porcupine.Operation{see(7, "node1"), see(7, ""), see(7, "node1")}, false},
		{"an old owner is seen", []porcupine.Operation{see(7, "node1"), see(8, "node2"), see(7, "node1")}, false},
		{"it is gone", []porcupine.Operation{see(7, "node1"), {Input: deed{what: "see"}, Output: answer{}}}, false},
	} {
		if got := lawful(oneOwnerAGen, test.ops...); got != test.want {
			t.Errorf("%s: the model takes it: %v, want %v", test.name, got, test.want)
		}
	}
}
