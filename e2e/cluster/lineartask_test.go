//go:build e2e

package cluster_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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

const (
	taskClients = 3
	taskPause   = 400 * time.Millisecond
	taskEvery   = time.Second // another request; until then all clients send the same one
	taskEnds    = time.Minute // that every task is to have an end after, once nothing is broken any more
	taskVM      = "at-rest"
)

// repeatedTasks has clients ask for the same tasks, under the same request IDs, through
// different nodes.
func repeatedTasks(ctx context.Context, t *testing.T, clients *sync.WaitGroup, from func(i int) *client.Client) *book {
	t.Helper()
	b := &book{name: "tasks", step: oneTaskThatEnds, began: time.Now(), wants: map[string]int{"submit": 50, "look": 50}}
	if _, err := client.Resource[api.VM](from(0), api.KindVM).Put(ctx, restingVM(api.DefaultTenant, taskVM)); err != nil {
		t.Fatal(err)
	}
	for i := range taskClients {
		conn := from(i)
		clients.Go(func() { submit(ctx, b, conn, i) })
	}
	return b
}

// oneTaskThatEnds: the state is the task of a request, and how it ended. However often the
// request is sent, it is the same task, which keeps its end.
func oneTaskThatEnds(state string, d deed, a answer) (bool, string) {
	task, end, asked := strings.Cut(state, " ")
	switch {
	case a.code != "":
		return false, state
	case d.what == "submit" && !asked:
		return a.value != "", a.value + " "
	case d.what == "submit":
		return a.value == task, state
	}
	return asked && (end == "" || a.value == end), task + " " + a.value
}

// submit asks for the task of the moment, and looks at it, until ctx ends.
func submit(ctx context.Context, b *book, conn *client.Client, id int) {
	for ; ctx.Err() == nil; rest(ctx, taskPause) {
		request := fmt.Sprintf("the-same-%d", time.Since(b.began)/taskEvery)
		task, err := b.do(id, deed{what: "submit", key: request, request: request}, func(o client.Option) (string, error) {
			action, err := conn.StopVM(context.Background(), "", taskVM, true, o)
			if err != nil || action.Task == nil {
				return "", err
			}
			return action.Task.Name, nil
		})
		if err != nil {
			continue
		}
		_, _ = b.do(id, deed{what: "look", key: request}, func(client.Option) (string, error) {
			found, _, err := client.Resource[api.Task](conn, api.KindTask).Get(context.Background(), "", task, client.ReadOptions{})
			if err != nil || !found.Ended() {
				return "", err
			}
			return found.State, nil
		})
	}
}

// tasksEnd waits until every task has an end.
func tasksEnd(t *testing.T, conn *client.Client) {
	t.Helper()
	took := harness.Until(t, taskEnds, "every task has ended", func() (bool, string) {
		list, err := client.Resource[api.Task](conn, api.KindTask).All(t.Context(), client.ListOptions{All: true})
		if err != nil {
			return false, err.Error()
		}
		for i := range list.Items {
			if task := &list.Items[i]; !task.Ended() {
				return false, fmt.Sprintf("%s is %s, attempt %d: %v", task.Name, task.State, task.Attempt, task.Error)
			}
		}
		return len(list.Items) > 0, "there is none"
	})
	t.Logf("every task had ended %v after the clients had stopped (wanted: %v, %s)",
		took.Round(time.Millisecond), taskEnds, measure.Verdict(took <= taskEnds))
}

// tasksEndOnce follows a journal: what has ended stays as it ended.
func tasksEndOnce(t *testing.T, r *api.Record) {
	t.Helper()
	for _, change := range r.Changes {
		if change.Kind != api.KindTask || change.Action() != "update" {
			continue
		}
		var before, after api.Task
		if err := errors.Join(json.Unmarshal(change.Before, &before), json.Unmarshal(change.After, &after)); err != nil {
			t.Errorf("entry %d: %v", r.Index, err)
		}
		if before.Ended() && after.State != before.State {
			t.Errorf("entry %d makes %s %s, which was %s", r.Index, change.Key, after.State, before.State)
		}
	}
}

// TestModelCatchesATaskThatIsDoneTwice shows that the check of tasks can fail.
func TestModelCatchesATaskThatIsDoneTwice(t *testing.T) {
	t.Parallel()
	op := func(what, value string) porcupine.Operation {
		return porcupine.Operation{Input: deed{what: what, key: "r"}, Output: answer{value: value}}
	}
	for _, test := range []struct {
		name string
		ops  []porcupine.Operation
		want bool
	}{
		{"asked for twice, ends once", []porcupine.Operation{op("submit", "a"), op("look", ""), op("submit", "a"), op("look", api.TaskDone), op("submit", "a"), op("look", api.TaskDone)}, true},
		{"another task", []porcupine.Operation{op("submit", "a"), op("submit", "b")}, false},
		{"no task", []porcupine.Operation{op("submit", "")}, false},
		{"it runs again", []porcupine.Operation{op("submit", "a"), op("look", api.TaskDone), op("look", "")}, false},
		{"it ends in two ways", []porcupine.Operation{op("submit", "a"), op("look", api.TaskDone), op("look", api.TaskFailed)}, false},
	} {
		if got := lawful(oneTaskThatEnds, test.ops...); got != test.want {
			t.Errorf("%s: the model takes it: %v, want %v", test.name, got, test.want)
		}
	}
}
