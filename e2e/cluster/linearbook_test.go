//go:build e2e

package cluster_test

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/client"
	"github.com/debvisor/debvisor/e2e/cluster/harness"
	"github.com/debvisor/debvisor/e2e/measure"
)

// deed is one operation of a model that is kept in a book.
type deed struct {
	what    string
	key     string // whose history it belongs to
	name    string // of what is made or deleted there
	request string // ID of a change, under which the journal has it; empty: a read
}

// answer is what a client was told, or else what the journal says.
type answer struct {
	code    api.Code // of the refusal; empty: it was done
	value   string   // that was read or made
	unknown bool     // it may have happened, or still may
}

// book is the history of one model, whose state is a text for each key.
type book struct {
	name  string
	step  func(state string, d deed, a answer) (legal bool, next string)
	wants map[string]int // how often what must have happened, in the words of counts
	began time.Time

	mu      sync.Mutex // guards what follows
	ops     []porcupine.Operation
	unknown int
	dropped int // reads that failed, changes that did not happen
}

// model starts clients that do what it is about until ctx ends, and returns what they write down.
type model func(ctx context.Context, t *testing.T, clients *sync.WaitGroup, from func(i int) *client.Client) *book

// models starts those that every run has, and more.
func models(ctx context.Context, t *testing.T, c *harness.Cluster, clients *sync.WaitGroup, from func(i int) *client.Client, more []model) []*book {
	t.Helper()
	books := []*book{revokedKeys(ctx, t, c, clients, from)}
	for _, start := range append([]model{boundedTenant, repeatedTasks}, more...) {
		books = append(books, start(ctx, t, clients, from))
	}
	return books
}

// do makes one operation and writes it down.
func (b *book) do(id int, d deed, ask func(client.Option) (string, error)) (string, error) {
	start := time.Since(b.began)
	value, err := ask(client.WithRequestID(d.request))
	op := porcupine.Operation{ClientId: id, Input: d, Call: start.Nanoseconds(), Return: time.Since(b.began).Nanoseconds()}
	b.mu.Lock()
	defer b.mu.Unlock()
	a := answer{value: value}
	switch {
	case err == nil:
	case refused(err):
		a = answer{code: api.CodeOf(err)}
	case d.request == "" || notDone(err):
		b.dropped++
		return value, err
	default:
		b.unknown++
		a, op.Return = answer{unknown: true}, math.MaxInt64 // it may still happen, after everything else
	}
	op.Output = a
	b.ops = append(b.ops, op)
	return value, err
}

// refused reports whether an error says something about the state, and not about the way there.
func refused(err error) bool {
	switch e := api.AsError(err); e.Code {
	case api.CodeConflict, api.CodeNotFound, api.CodeUnauthenticated:
		return true
	case api.CodeLimit:
		return strings.HasPrefix(e.Field, "quota.")
	}
	return false
}

// counts is how often each operation was answered in which way: "use" was done, "use
// unauthenticated" was refused with that code.
func (b *book) counts() map[string]int {
	b.mu.Lock()
	defer b.mu.Unlock()
	counts := map[string]int{}
	for _, op := range b.ops {
		if a := op.Output.(answer); !a.unknown {
			counts[strings.TrimSpace(op.Input.(deed).what+" "+string(a.code))]++
		}
	}
	return counts
}

// enough reports whether all happened that the model is about.
func (b *book) enough() (bool, string) {
	counts := b.counts()
	for what, want := range b.wants {
		if counts[what] < want {
			return false, fmt.Sprintf("%s: %v, want %v", b.name, counts, b.wants)
		}
	}
	return true, ""
}

// entry is what the journal has of a request.
type entry struct {
	index uint64
	code  api.Code // of the refusal; empty: it was carried out
	made  string   // key of what it made first
}

// entries are those of all request IDs.
type entries map[string]entry

// see follows a journal: a request is carried out once. What has an ID of its own in each try, as
// that of a new secret, is known by what all have in common.
func (e entries) see(t *testing.T, r *api.Record) {
	t.Helper()
	if r.RequestID == "" {
		return
	}
	now := entry{index: r.Index, code: r.Code}
	if at := slices.IndexFunc(r.Changes, func(c api.Change) bool { return c.Action() == "create" }); at >= 0 {
		now.made = r.Changes[at].Key
	}
	if was, twice := e[r.RequestID]; twice && was.code == "" && r.Code == "" {
		t.Errorf("request %s was carried out by entry %d, and again by %d", r.RequestID, was.index, r.Index)
	}
	common, _, _ := strings.Cut(r.RequestID, "/")
	for _, id := range []string{r.RequestID, common} {
		if was, known := e[id]; !known || was.code != "" && r.Code == "" {
			e[id] = now
		}
	}
}

// learn compares what clients were told with the journal, and decides by it what has become of
// the changes of which they were told nothing. Such a change happened no later than the answer
// to any later one.
func (b *book) learn(t *testing.T, journal entries) {
	t.Helper()
	b.mu.Lock()
	defer b.mu.Unlock()
	type told struct {
		index uint64
		at    int64
	}
	var known []told
	for _, op := range b.ops {
		d, a := op.Input.(deed), op.Output.(answer)
		e, found := journal[d.request]
		if d.request == "" || a.unknown {
			continue
		}
		if done := found && e.code == ""; done != (a.code == "") {
			t.Errorf("%s: client %d was told %+v about %+v; the journal has %+v", b.name, op.ClientId, a, d, e)
		}
		if found {
			known = append(known, told{e.index, op.Return})
		}
	}
	b.ops = slices.DeleteFunc(b.ops, func(op porcupine.Operation) bool {
		_, found := journal[op.Input.(deed).request]
		return op.Output.(answer).unknown && !found
	})
	for i := range b.ops {
		op := &b.ops[i]
		if !op.Output.(answer).unknown {
			continue
		}
		e := journal[op.Input.(deed).request]
		op.Output = answer{code: e.code, value: e.made}
		for _, later := range known {
			if later.index >= e.index {
				op.Return = max(op.Call, min(op.Return, later.at)) // the entry of a repeated request is older than its call
			}
		}
	}
}

func (b *book) model() porcupine.Model {
	return porcupine.Model{
		Partition: func(ops []porcupine.Operation) [][]porcupine.Operation {
			return parted(ops, func(in any) string { return in.(deed).key })
		},
		Init: func() any { return "" },
		Step: func(state, in, out any) (bool, any) { return b.step(state.(string), in.(deed), out.(answer)) },
	}
}

// check runs the checker, and returns how many operations it checked.
func (b *book) check(t *testing.T) int {
	t.Helper()
	counts := b.counts()
	b.mu.Lock()
	defer b.mu.Unlock()
	result := porcupine.CheckOperationsTimeout(b.model(), b.ops, linearCheck)
	t.Logf("%s: %d operations (%s), %d unknown, %d dropped; %v", b.name, len(b.ops), measure.List(counts, ""), b.unknown, b.dropped, result)
	if result != porcupine.Ok {
		explain(t, b.model(), b.ops)
		t.Errorf("%s: the history is %v", b.name, result)
	}
	return len(b.ops)
}

// rest waits, unless ctx ends before.
func rest(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// lawful reports whether a model takes a history of one key, each operation after the one
// before it.
func lawful(step func(string, deed, answer) (bool, string), history ...porcupine.Operation) bool {
	state := ""
	for _, op := range history {
		legal, next := step(state, op.Input.(deed), op.Output.(answer))
		if !legal {
			return false
		}
		state = next
	}
	return true
}

// TestTheJournalDecidesWhatClientsWereNotTold shows that a change without an answer counts as the
// journal has it, and before whatever was answered after it.
func TestTheJournalDecidesWhatClientsWereNotTold(t *testing.T) {
	t.Parallel()
	made := func(request string, call int64) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: "make", key: quotaTenant, name: request, request: request}, Call: call, Return: math.MaxInt64, Output: answer{unknown: true}}
	}
	list := func(value string, call int64) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: "list", key: quotaTenant}, Call: call, Return: call + 1, Output: answer{value: value}}
	}
	later := made("later", 10)
	later.Return, later.Output = 20, answer{}
	journal := entries{"done": {index: 5}, "refused": {index: 6, code: api.CodeConflict}, "later": {index: 7}}
	for _, test := range []struct {
		seen string
		want porcupine.CheckResult
	}{{"done later", porcupine.Ok}, {"later", porcupine.Illegal}, {"done later lost", porcupine.Illegal}} {
		b := &book{name: "quota", step: withinQuota, ops: []porcupine.Operation{made("done", 1), made("lost", 2), later, list(test.seen, 30)}}
		b.learn(t, journal)
		if got := porcupine.CheckOperationsTimeout(b.model(), b.ops, linearCheck); got != test.want {
			t.Errorf("a list that shows %q: the history is %v, want %v", test.seen, got, test.want)
		}
	}
	b := &book{name: "quota", step: withinQuota, ops: []porcupine.Operation{made("refused", 1)}}
	if b.learn(t, journal); b.ops[0].Output.(answer).code != api.CodeConflict {
		t.Errorf("a change that was refused counts as %+v", b.ops[0].Output)
	}
}
