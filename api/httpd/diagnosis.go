package httpd

import (
	"context"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/diagnosis"
)

// pastReader implements diagnosis.Past with the sentences of why.
type pastReader struct{ x *exchange }

func (p pastReader) Changes(ctx context.Context, kind, key string, limit int) ([]diagnosis.Change, error) {
	res, known := p.x.s.resources[kind]
	if !known {
		return nil, nil
	}
	records, err := p.x.s.cfg.Journal.History(ctx, kind, key, 0, limit)
	if err != nil {
		return nil, err
	}
	var changes []diagnosis.Change
	for i := range records {
		if c, ok := p.x.seenOf(&records[i], kind, key); ok {
			changes = append(changes, describeChange(res, &records[i], &c))
		}
	}
	return changes, nil
}

func describeChange(res resourceOf, r *api.Record, c *api.Change) diagnosis.Change {
	out := diagnosis.Change{Record: r, Action: c.Action()}
	if c.Kind == api.KindInstance {
		s := &story{seen: map[string]bool{}}
		s.instance(r, c)
		for _, fact := range s.facts {
			out.Events = append(out.Events, fact.Text)
		}
		return out
	}
	if out.Action != "update" {
		return out
	}
	out.Fields, _ = Fields(res.show(c.Before), res.show(c.After)) // stored rows are valid JSON
	if c.Kind == api.KindNode {
		was, is := service.Sides[api.Node](c)
		out.Events = nodeDuty(&was, &is)
		if was.Epoch > 0 {
			out.Events = append(out.Events, nodeLife(&was, &is)...)
		}
		if was.Capacity.CPUs > 0 {
			out.Events = append(out.Events, nodeMachine(&was, &is)...)
		}
		out.Fields = slices.DeleteFunc(out.Fields, func(f api.FieldChange) bool {
			return f.Field != "zone" && !strings.HasPrefix(f.Field, "labels")
		})
	}
	return out
}

func (pastReader) Waits(view *fsm.View, t *api.Task) string { return (&story{view: view}).waits(t) }
