package builtin_test

import (
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service/runbook/builtin"
)

func TestEveryBuiltInAlertHasARunbookThatNeedsApproval(t *testing.T) {
	view := fsm.New().Read()
	rules := api.BuiltinAlertRules()
	for _, rule := range rules {
		book := builtin.For(view, &api.Alert{Rule: rule.Name, Kind: api.KindVM, Object: "shop/web"})
		if book == nil || book.Validate() != nil || book.Automatic() || strings.Contains(book.Advice, "NAME") {
			t.Errorf("%s: got %+v", rule.Name, book)
		}
	}
	if got := len(builtin.All(view)); got != len(rules) {
		t.Errorf("%d runbooks for %d rules", got, len(rules))
	}
}
