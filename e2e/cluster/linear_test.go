//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"iter"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
)

// What the linearizability test does.
const (
	linearClients = 8
	linearKeys    = 50
	linearFor     = 35 * time.Second // at least; faults that have begun are finished
	linearTimeout = 4 * time.Second  // of one operation; then its outcome is unknown
	linearCheck   = 2 * time.Minute
)

// TestHTTPIsLinearizable runs clients that read and compare-and-set objects, use and
// revoke keys, fill a quota, repeat tasks and move a VM over the HTTP API while leaders are
// killed, restarted and paused, and checks the histories with porcupine. Watchers check the event stream and stale reads
// of each node meanwhile.
func TestHTTPIsLinearizable(t *testing.T) {
	t.Parallel()
	killedAndPaused(t)
}

// killedAndPaused returns how many operations were checked, and what was done meanwhile.
func killedAndPaused(t *testing.T) (operations int, met map[string]int) {
	c := harness.Start(t, harness.Options{})
	operations = linearizable(t, c, func() []*harness.Node {
		met = disturb(t, c, linearFor)
		t.Logf("faults: %v", met)
		return c.Nodes
	}, movedVM)
	return operations, met
}

// linearizable checks what clients do and see while disturb runs, which returns the members
// that the cluster has then. It returns how many operations were checked. more are models beside
// those that every run has.
func linearizable(t *testing.T, c *harness.Cluster, disturb func() []*harness.Node, more ...model) int {
	h := &history{began: time.Now(), revisions: map[string]uint64{}}
	ctx, cancel := context.WithCancel(t.Context())

	var conns []*client.Client
	from := func(i int, timeout time.Duration) *client.Client { // one that begins at the i-th node
		i %= len(c.Nodes)
		conns = append(conns, c.Client(timeout, slices.Concat(c.Nodes[i:], c.Nodes[:i])...))
		return conns[len(conns)-1]
	}
	var clients, watchers sync.WaitGroup
	for i := range linearClients {
		conn := from(i, linearTimeout)
		clients.Go(func() { h.client(ctx, conn, i) })
	}
	books := models(ctx, t, c, &clients, func(i int) *client.Client { return from(i, linearTimeout) }, more)
	streams := make([]*stream, len(c.Nodes))
	watching, stopWatching := context.WithCancel(t.Context())
	for i := range streams {
		streams[i] = &stream{}
		conn := from(i, 30*time.Second)
		watchers.Go(func() { streams[i].follow(watching, conn) })
		watchers.Go(func() { staleNeverFalls(watching, t, c, c.Nodes[i]) })
	}

	t.Cleanup(func() { cancel(); stopWatching(); clients.Wait(); watchers.Wait() })

	members := disturb()
	harness.Until(t, linearFor, "enough has happened to prove something", func() (bool, string) {
		for _, b := range books {
			if ok, lacks := b.enough(); !ok {
				return false, lacks
			}
		}
		counts := h.counts()
		return counts["swaps"] >= 100 && counts["reads"] >= 100 && counts["refused"] > 0, fmt.Sprint(counts)
	})
	cancel()
	clients.Wait()
	tasksEnd(t, c.Client(linearTimeout, members...))
	for _, n := range members {
		n.Ready(30 * time.Second)
	}
	c.Converge(30*time.Second, members...)
	recorded, journal := readJournal(t, c, members[0])
	h.learn(recorded)
	h.check(t)
	h.present(t, recorded)
	checked := len(h.ops)
	for _, b := range books {
		b.learn(t, journal)
		checked += b.check(t)
	}
	checkStreams(t, c, members[0], streams, stopWatching)
	watchers.Wait()
	oneLeaderATerm(t, c)
	for _, conn := range conns {
		conn.Close()
	}
	return checked
}

// readJournal checks what the journal of a node says of terms, epochs, tasks and owners. It returns at
// which index each tenant got each value, and what has become of each request.
func readJournal(t *testing.T, c *harness.Cluster, n *harness.Node) (recorded map[string]uint64, journal entries) {
	t.Helper()
	recorded, journal = map[string]uint64{}, entries{}
	epochs, instances := epochsGrow{t: t}, owners{now: map[string]string{}}
	for r := range journalOf(t, c, n) {
		epochs.see(r)
		journal.see(t, r)
		tasksEndOnce(t, r)
		instances.see(t, r)
		for _, change := range changesOf(t, r) {
			recorded[change.value] = change.index
		}
	}
	t.Logf("VMs went to another place %d times", instances.moves)
	if len(instances.now) > 0 && instances.moves == 0 {
		t.Error("no VM was moved")
	}
	return recorded, journal
}

// disturb breaks things one after the other for a while, and counts what it
// did. At its end every node runs.
func disturb(t *testing.T, c *harness.Cluster, lasting time.Duration) map[string]int {
	t.Helper()
	faults := map[string]int{}
	kinds := []string{"kill leader", "pause leader", "kill follower", "pause leader long", "kill leader", "pause follower"}
	for began, i := time.Now(), 0; time.Since(began) < lasting || i < len(kinds); i++ {
		kind := kinds[i%len(kinds)]
		leader := c.Leader()
		victim := leader
		if kind == "kill follower" || kind == "pause follower" {
			victim = c.Others(leader)[rand.IntN(2)]
		}
		faults[kind]++
		harness.Pause(time.Duration(300+rand.IntN(700)) * time.Millisecond) // of calm
		switch kind {
		case "kill leader", "kill follower":
			victim.Signal(syscall.SIGKILL)
			victim.Gone(10 * time.Second)
			harness.Pause(time.Duration(rand.IntN(2500)) * time.Millisecond) // without it
			victim.Start()
			victim.Ready(30 * time.Second)
		case "pause leader", "pause follower":
			pause(victim, time.Duration(100+rand.IntN(900))*time.Millisecond)
		case "pause leader long":
			pause(victim, time.Duration(2500+rand.IntN(2500))*time.Millisecond)
		}
	}
	return faults
}

func pause(n *harness.Node, d time.Duration) {
	n.Stop()
	harness.Pause(d)
	n.Continue()
}

// The operations of the model.
const (
	opRead = iota
	opCreate
	opSwap
)

// input and output are one operation on one object. Values are unique, so a
// value stands for the revision that it was written as.
type input struct {
	op    int
	key   string
	from  string // of a swap: the value that the client saw
	value string // to be written
}

type output struct {
	value   string // that was read; empty: there is no object
	refused bool   // create: it exists; swap: the revision has moved
	unknown bool   // it may have happened, or still may; the journal tells in the end
}

// objectModel is an object with compare-and-set; the state is its value, empty
// before the creation.
func objectModel() porcupine.Model {
	return porcupine.Model{
		Partition: byKey,
		Init:      func() any { return "" },
		Step:      step,
		DescribeOperation: func(in, out any) string {
			return fmt.Sprintf("%+v -> %+v", in, out)
		},
	}
}

func step(state, in, out any) (bool, any) {
	now, i, o := state.(string), in.(input), out.(output)
	holds := i.op == opCreate && now == "" || i.op == opSwap && now == i.from
	switch {
	case i.op == opRead:
		return o.value == now, now
	case holds:
		return !o.refused, i.value
	}
	return o.refused, now
}

func byKey(ops []porcupine.Operation) [][]porcupine.Operation {
	return parted(ops, func(in any) string { return in.(input).key })
}

// parted are the histories of each key.
func parted(ops []porcupine.Operation, key func(in any) string) [][]porcupine.Operation {
	byKey := map[string][]porcupine.Operation{}
	for _, op := range ops {
		k := key(op.Input)
		byKey[k] = append(byKey[k], op)
	}
	var out [][]porcupine.Operation
	for _, list := range byKey {
		out = append(out, list)
	}
	return out
}

// history is what all clients did.
type history struct {
	began time.Time

	mu        sync.Mutex // guards what follows
	ops       []porcupine.Operation
	revisions map[string]uint64 // of each value that was acknowledged or read
	clash     []string          // values with two revisions
	unknown   int
	dropped   int // reads that failed, writes that did not happen
}

// client reads and writes random keys until ctx ends.
func (h *history) client(ctx context.Context, conn *client.Client, id int) {
	r := rand.New(rand.NewPCG(uint64(id), 1))
	type seen struct {
		value    string
		revision uint64
	}
	last := map[string]seen{}
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("key-%d", r.IntN(linearKeys))
		in := input{op: opRead, key: key}
		if known := last[key]; r.IntN(10) < 6 {
			in.op, in.from, in.value = opSwap, known.value, fmt.Sprintf("%d-%d", id, n)
			if known.revision == 0 {
				in.op = opCreate
			}
		}
		start := time.Since(h.began)
		v, err := h.do(conn, in, last[key].revision)
		h.note(id, in, start, v, err)
		switch {
		case err == nil && v != nil:
			last[key] = seen{v.Description, v.Modified}
		case in.op != opRead:
			// What is there now is unknown: a read comes first, unless the
			// clients race for it.
			if v, err := h.do(conn, input{op: opRead, key: key}, 0); err == nil && v != nil && r.IntN(2) == 0 {
				last[key] = seen{v.Description, v.Modified}
			}
		}
	}
}

// do makes one operation. An absent object is nil.
func (h *history) do(conn *client.Client, in input, revision uint64) (*api.Tenant, error) {
	ctx := context.Background()
	if in.op == opRead {
		v, _, err := tenants(conn).Get(ctx, "", in.key, client.ReadOptions{})
		if api.CodeOf(err) == api.CodeNotFound {
			return nil, nil
		}
		return v, err
	}
	return tenants(conn).Put(ctx, &api.Tenant{Meta: api.Meta{Name: in.key, Modified: revision}, Description: in.value})
}

func (h *history) note(id int, in input, start time.Duration, v *api.Tenant, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	op := porcupine.Operation{ClientId: id, Input: in, Call: start.Nanoseconds(), Return: time.Since(h.began).Nanoseconds()}
	out := output{}
	switch {
	case err == nil && v != nil:
		out.value = v.Description
		h.revise(v)
	case err == nil:
	case in.op == opRead, notDone(err):
		h.dropped++
		return
	case api.CodeOf(err) == api.CodeConflict:
		out.refused = true
	default:
		h.unknown++
		out.unknown = true
		op.Return = int64(1<<62) + int64(len(h.ops)) // it may still happen, after everything else
	}
	op.Output = out
	h.ops = append(h.ops, op)
}

// notDone reports whether a write certainly did not happen.
func notDone(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeUnavailable, api.CodeNoLeader, api.CodeLimit:
		return true
	}
	return false
}

func (h *history) revise(v *api.Tenant) {
	id := v.Name + " " + v.Description
	if was, ok := h.revisions[id]; ok && was != v.Modified {
		h.clash = append(h.clash, fmt.Sprintf("%s at %d and %d", id, was, v.Modified))
	}
	h.revisions[id] = v.Modified
}

// counts is how many operations of each kind have ended.
func (h *history) counts() map[string]int {
	h.mu.Lock()
	defer h.mu.Unlock()
	counts := map[string]int{}
	for _, op := range h.ops {
		in, out := op.Input.(input), op.Output.(output)
		counts[[]string{"reads", "creates", "swaps"}[in.op]]++
		if out.refused {
			counts["refused"]++
		}
	}
	return counts
}

// check runs the checker. Unknown is a failure, too.
func (h *history) check(t *testing.T) {
	t.Helper()
	counts := h.counts()
	h.mu.Lock()
	defer h.mu.Unlock()
	began := time.Now()
	result := porcupine.CheckOperationsTimeout(objectModel(), h.ops, linearCheck)
	t.Logf("%d operations in %v: %v, %d unknown, %d dropped; %v after %v", len(h.ops), time.Since(h.began).Round(time.Second), counts, h.unknown, h.dropped,
		result, time.Since(began).Round(time.Millisecond))
	if result != porcupine.Ok {
		explain(t, objectModel(), h.ops)
		t.Fatalf("the history is %v", result)
	}
	if len(h.clash) > 0 {
		t.Errorf("values with two revisions: %v", h.clash)
	}
}

// explain shows a key whose history is not linearizable.
func explain(t *testing.T, model porcupine.Model, ops []porcupine.Operation) {
	t.Helper()
	for _, ops := range model.Partition(ops) {
		if porcupine.CheckOperationsTimeout(model, ops, linearCheck/4) == porcupine.Ok {
			continue
		}
		for _, op := range ops {
			t.Logf("client %d, %v to %v: %+v -> %+v", op.ClientId, time.Duration(op.Call), time.Duration(op.Return), op.Input, op.Output)
		}
		return
	}
}

// learn decides by the journal what has become of the writes whose clients were not told.
func (h *history) learn(recorded map[string]uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = slices.DeleteFunc(h.ops, func(op porcupine.Operation) bool {
		in := op.Input.(input)
		return op.Output.(output).unknown && recorded[in.key+" "+in.value] == 0
	})
	for i := range h.ops {
		if h.ops[i].Output.(output).unknown {
			h.ops[i].Output = output{value: h.ops[i].Input.(input).value}
		}
	}
}

// present checks that the journal has each acknowledged value at the revision
// that the client was told.
func (h *history) present(t *testing.T, recorded map[string]uint64) {
	t.Helper()
	h.mu.Lock()
	defer h.mu.Unlock()
	for id, revision := range h.revisions {
		if recorded[id] != revision {
			t.Errorf("%s was seen at revision %d; the journal has it at %d", id, revision, recorded[id])
		}
	}
}

// revised is one change of a tenant as the log has it.
type revised struct {
	index uint64
	value string // name and description
}

func (r revised) String() string { return strconv.FormatUint(r.index, 10) + " " + r.value }

// tenantChanges reads the changes of tenants from the journal of a node.
func tenantChanges(t *testing.T, c *harness.Cluster, n *harness.Node) []revised {
	t.Helper()
	var out []revised
	for r := range journalOf(t, c, n) {
		out = append(out, changesOf(t, r)...)
	}
	return out
}

// journalOf are the records of a node's journal.
func journalOf(t *testing.T, c *harness.Cluster, n *harness.Node) iter.Seq[*api.Record] {
	return func(yield func(*api.Record) bool) {
		t.Helper()
		conn := c.Client(30*time.Second, n)
		defer conn.Close()
		for from := uint64(1); ; {
			records, err := conn.Audit(t.Context(), from, 500)
			if err != nil {
				t.Fatalf("audit of %s: %v", n.Name, err)
			}
			for i := range records {
				if !yield(&records[i]) {
					return
				}
				from = records[i].Index
			}
			if len(records) == 0 {
				return
			}
		}
	}
}

func changesOf(t testing.TB, r *api.Record) []revised {
	var out []revised
	for _, change := range r.Changes {
		if change.Kind != api.KindTenant || len(change.After) == 0 {
			continue
		}
		out = append(out, revised{r.Index, tenantValue(t, change.After)})
	}
	return out
}

// staleNeverFalls reads one node's own state again and again: the index never
// falls while its process runs, and what was read is still there.
func staleNeverFalls(ctx context.Context, t *testing.T, c *harness.Cluster, n *harness.Node) {
	conn := c.Client(2*time.Second, n)
	defer conn.Close()
	var last uint64
	for starts := n.Starts(); ctx.Err() == nil; {
		answer, err := conn.Call(ctx, http.MethodGet, "/v1/tenants", map[string][]string{"stale": {"true"}, "limit": {"1"}}, nil, nil)
		if now := n.Starts(); now != starts {
			starts, last = now, 0 // a new process replays what is committed
			continue
		}
		if err != nil {
			continue
		}
		if answer.Index < last {
			t.Errorf("stale reads of %s went from index %d back to %d", n.Name, last, answer.Index)
		}
		last = answer.Index
		rest(ctx, 20*time.Millisecond)
	}
}
