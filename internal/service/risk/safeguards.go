package risk

import (
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// safeguardID follows the ID of the object, so a rename ends nothing.
type safeguardID struct{ protection, object, part string }

func idOf(s service.Safeguard) safeguardID {
	return safeguardID{s.Type, s.Object.ID, s.Part}
}

func (c *comparison) survey(view *fsm.View) ([]service.Safeguard, map[safeguardID]bool) {
	survey := &service.Survey{Reader: c.reader, Plan: c.plan, View: view, Outcome: c.after, VMs: c.scope.vmsIn(view),
		Changed: c.scope.changed}
	for _, s := range c.reader.Services() {
		if s.Safeguards != nil {
			s.Safeguards(survey)
		}
	}
	ids := make(map[safeguardID]bool, len(survey.Safeguards))
	for _, s := range survey.Safeguards {
		ids[idOf(s)] = true
	}
	return survey.Safeguards, ids
}

func (c *comparison) compareSafeguards() {
	before, _ := c.survey(c.plan.Before)
	_, has := c.survey(c.after)
	items := map[api.Risk][]string{}
	for _, s := range before {
		if has[idOf(s)] {
			continue
		}
		if s.Type != service.RiskCopy {
			c.scope.whole = true // e.g. its policy may cover no VM any more
		}
		r := api.Risk{Kind: s.Kind, Key: service.RefOf(s.Kind, s.Object).Key, Protection: s.Type, Weaker: s.Weaker,
			Text: s.Loss(c.after)}
		if r.Text == "" || s.Type != service.RiskCopy && !c.reader.Sees(r.Kind, r.Key) {
			continue
		}
		if items[r] == nil {
			c.explained[conditionID{kind: s.Kind, object: s.Object.ID, code: s.Condition}] = len(c.risks)
			c.risks = append(c.risks, r)
		}
		items[r] = append(items[r], s.Item)
	}
	for i, r := range c.risks {
		c.risks[i].Text = strings.Replace(r.Text, service.Items, itemList(r, items[r]), 1)
	}
}

// itemList names every snapshot, because those hold data.
func itemList(r api.Risk, items []string) string {
	if r.Protection == api.RiskSnapshots {
		return strings.Join(items, ", ")
	}
	return service.FirstOf(items)
}
