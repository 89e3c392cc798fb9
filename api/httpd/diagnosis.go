package httpd

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/confidential"
	"github.com/debvisor/debvisor/internal/service"
	"github.com/debvisor/debvisor/internal/service/diagnosis"
)

// Limits of the search for recent edits.
const (
	editRecordsMax  = 500
	editRecordsPage = 5 // small, because the search for a page can go far back
	editsMax        = 2000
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

func (p pastReader) PartEdits(ctx context.Context, view *fsm.View, kind string, whole api.Object) (edits []diagnosis.Edit, err error) {
	records, err := p.x.partRecords(ctx, view, partQuery{kind: kind, whole: whole, limit: service.RecordsMax})
	for _, r := range records {
		for _, c := range r.shown() {
			edits = append(edits, editOf(&c))
		}
	}
	return edits, err
}

func (p pastReader) Edits(ctx context.Context, since time.Time) (edits []diagnosis.Edit, err error) {
	var before uint64
	backups := 0
	for range editRecordsMax / editRecordsPage {
		records, err := p.x.s.cfg.Journal.Find(ctx, `"origin":{`, before, editRecordsPage) // only requests have an origin
		for _, r := range records {
			if r.Time.Before(since) || len(edits) >= editsMax {
				return edits, nil
			}
			before = r.Index
			for _, c := range r.Changes {
				kind, _ := api.LookupKind(c.Kind)
				wanted := kind.UserEdits || c.Kind == api.KindNode
				if c.Kind == api.KindBackup {
					backups++
					wanted = backups <= editsMax/2 && editOf(&c).DeletesBackup() // a large prune must not hide the other edits
				}
				if wanted && p.x.withoutFormer(&c) {
					edits = append(edits, editOf(&c))
				}
			}
		}
		if err != nil || len(records) < editRecordsPage {
			return edits, err
		}
		if ctx.Err() != nil {
			return edits, ctx.Err()
		}
	}
	return edits, nil
}

func editOf(c *api.Change) diagnosis.Edit {
	kind, _ := api.LookupKind(c.Kind)
	decode := func(side json.RawMessage) api.Object {
		o := kind.New()
		if json.Unmarshal(side, o) != nil { // the side is absent
			return nil
		}
		return o
	}
	return diagnosis.Edit{Kind: c.Kind, Key: c.Key, Before: decode(c.Before), After: decode(c.After)}
}

func describeChange(res resourceOf, r *api.Record, c *api.Change) diagnosis.Change {
	out := diagnosis.Change{Record: r, Edit: editOf(c), Action: c.Action(), Author: service.AuthorText(r, c)}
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
	hidden := confidential.HideChange(*c)
	out.Fields, _ = Fields(res.show(hidden.Before), res.show(hidden.After)) // stored rows are valid JSON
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
