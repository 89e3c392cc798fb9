package advised_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/e2e/advised"
)

const startHelp = "Usage:\n  debvisor vm start NAME [flags]\n\nFlags:\n      --plan   dry run\n      --tenant string   tenant\n"

// refusing knows only vm start, and ends each plan with a status.
func refusing(status int) advised.CLI {
	return func(args ...string) (int, string) {
		switch {
		case !slices.Contains(args, "start"):
			return 2, "unknown command"
		case slices.Contains(args, "--help"):
			return 0, startHelp
		}
		return status, "refused"
	}
}

func TestOnlyAdviceThatCannotBeFollowedFails(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		text   string
		status int
		fails  bool
	}{
		{"run: debvisor vm start a", 0, false},
		{"run: debvisor vm start a", 4, true},
		{"wait, or run debvisor vm start first, and look", 3, true},
		{"run: debvisor vm start", 2, true},
		{`use "debvisor vm start"`, 2, false},
		{"run: debvisor vm start a", 5, false},
		{"run: debvisor vm start NAME", 4, false},
		{"mount it, and then run: debvisor vm start a", 4, false},
		{"mount it, and then run: debvisor vm strat a", 0, true},
		{"run: debvisor vm start NAME --now", 0, true},
	} {
		commands := advised.InText(c.text)
		if len(commands) != 1 {
			t.Fatalf("%s: found %v", c.text, commands)
		}
		if err := refusing(c.status).Try(commands[0]); (err != nil) != c.fails {
			t.Errorf("%s, with status %d: got %v", c.text, c.status, err)
		}
	}
}

func TestAManualStepExcusesOnlyAnOutage(t *testing.T) {
	t.Parallel()
	commands := advised.OfConditions([]api.Condition{{State: api.ConditionFailing, Reason: "debvisor is sad",
		Advice: api.Advice{Manual: "Repair it.", Parts: &api.AdviceParts{Words: []string{"vm", "start", "a"}, Tenant: "shop"}}}})
	if got := fmt.Sprint(commands); got != "[debvisor vm start a --tenant shop]" {
		t.Fatalf("found %s", got)
	}
	if refusing(6).Try(commands[0]) != nil || refusing(4).Try(commands[0]) == nil {
		t.Error("a conflict must fail, and an outage must not")
	}
}
