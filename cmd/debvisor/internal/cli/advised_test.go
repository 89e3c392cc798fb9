//go:build linux

package cli

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/advised"
)

// tryAdvice plans what a command has advised in its error and its notes. After health, it plans the repairs of all conditions.
func (u *user) tryAdvice(t *testing.T, a *app, args []string, got outputOf) {
	t.Helper()
	if u.env["DEBVISOR_ADDR"] == "" || u.proxied || a.addr != "" || got.status == statusForbidden || got.status == statusUnavailable {
		return // there is no cluster that would answer this user
	}
	var where []string
	if a.region != "" {
		where = []string{"--region", a.region}
	}
	cli := advised.CLI(func(args ...string) (int, string) {
		_, got := u.runOnly(t, slices.Concat(args, where))
		return got.status, got.out + got.err
	})
	// The cluster moves on by itself, so a refusal counts only if the advice is still given afterwards.
	try := func(commands []advised.Command, again func() []advised.Command) {
		for _, c := range commands {
			same := func(other advised.Command) bool { return slices.Equal(other.Words, c.Words) }
			if err := cli.Try(c); err != nil && (again == nil || slices.ContainsFunc(again(), same)) {
				t.Errorf("debvisor %s: %v", strings.Join(args, " "), err)
			}
		}
	}
	try(notesOf(a, got), nil)
	try(errorAdvice(got), nil)
	if len(args) > 0 && args[0] == "health" {
		conditions := func() []advised.Command {
			var all []api.Condition
			_, out := u.runOnly(t, slices.Concat([]string{"health", "-o", "json"}, where))
			_ = json.Unmarshal([]byte(out.out), &all) // a failure leaves none
			return advised.OfConditions(all)
		}
		try(conditions(), conditions)
	}
}

func notesOf(a *app, got outputOf) (commands []advised.Command) {
	for _, notes := range a.risks.notes {
		commands = append(commands, advised.OfNotes(notes)...)
	}
	if a.risks.dryRun || got.status != statusDone {
		return advised.Unplanned(commands)
	}
	return commands
}

func errorAdvice(got outputOf) (commands []advised.Command) {
	_, failure, _ := strings.Cut(got.err, "error: ")
	failure, _, _ = strings.Cut(failure, "\nusage: ")
	for line := range strings.Lines(failure) {
		commands = append(commands, advised.InText(line)...)
	}
	return commands
}
