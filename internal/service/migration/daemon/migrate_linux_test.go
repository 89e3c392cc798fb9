package daemon

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
)

// TestAGuestGoesToTheFirstMachineThatTakesIt: one that does not answer is taken only if all
// others refuse, and a refusal names everybody.
func TestAGuestGoesToTheFirstMachineThatTakesIt(t *testing.T) {
	t.Parallel()
	for to, want := range map[string]struct {
		node    string
		reasons int
		asked   int
	}{
		"":              {"", 0, 0},
		"new other":     {"new", 0, 1},
		"old new":       {"new", 0, 2},
		"away old new":  {"new", 0, 3},
		"old away old2": {"away", 1, 3},
		"old old2":      {"", 2, 2},
	} {
		var asked []string
		node, reasons := firstToTake(t.Context(), strings.Fields(to), func(_ context.Context, name string) ([]*api.Error, error) {
			asked = append(asked, name)
			switch {
			case strings.HasPrefix(name, "old"):
				return []*api.Error{api.Errorf(api.CodeConflict, "does not know the machine").On(api.KindNode, name)}, nil
			case name == "away":
				return nil, api.Errorf(api.CodeUnavailable, "does not answer")
			}
			return nil, nil
		})
		if node != want.node || len(reasons) != want.reasons || !slices.Equal(asked, strings.Fields(to)[:want.asked]) {
			t.Errorf("of %q it is %q with %v after %v, want %+v", to, node, reasons, asked, want)
		}
	}
}
