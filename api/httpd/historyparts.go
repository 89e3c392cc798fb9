package httpd

import (
	"cmp"
	"context"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Limits of the history of an object's parts.
const (
	partChangesMax = 20   // that are shown of one record
	partRecordsMax = 2000 // that are searched for each row
)

// partRecord is an audit record with those of its changes that concern the parts of an object.
type partRecord struct {
	*api.Record
	parts []api.Change
}

func (r partRecord) shown() []api.Change { return r.parts[:min(len(r.parts), partChangesMax)] }

// partQuery asks for the newest records below an index, or with 0 below none, that changed the parts of an object.
type partQuery struct {
	kind   string
	whole  api.Object // nil: it was deleted, and has no parts
	before uint64
	limit  int
}

// partRecords answers a query with the changes that the caller may read, newest first.
func (x *exchange) partRecords(ctx context.Context, view *fsm.View, q partQuery) (found []partRecord, err error) {
	log := x.s.services.Parts(q.kind).Log
	if log == nil || q.whole == nil {
		return nil, nil
	}
	rows, isPart := log(view, q.whole)
	for _, row := range rows {
		records, err := x.partRecordsOf(ctx, row, isPart, q)
		if err != nil {
			return nil, err
		}
		found = append(found, records...)
	}
	slices.SortFunc(found, func(a, b partRecord) int { return cmp.Compare(b.Index, a.Index) })
	found = slices.CompactFunc(found, func(a, b partRecord) bool { return a.Index == b.Index })
	return found[:min(len(found), q.limit)], nil
}

func (x *exchange) partRecordsOf(ctx context.Context, row service.Ref, isPart func(*api.Change) bool, q partQuery) ([]partRecord, error) {
	var found []partRecord
	for searched := 0; searched < partRecordsMax && len(found) < q.limit; searched += service.RecordsMax {
		records, err := x.s.cfg.Journal.History(ctx, row.Kind, row.Key, q.before, service.RecordsMax)
		if err != nil {
			return nil, err
		}
		for _, r := range records {
			if r.Index < q.whole.Head().Created { // of an earlier object with that name
				return found, nil
			}
			parts := slices.DeleteFunc(slices.Clone(r.Changes), func(c api.Change) bool { return !isPart(&c) || !x.mayReadChange(&c) })
			if len(parts) > 0 {
				found = append(found, partRecord{&r, parts})
			}
			q.before = r.Index
		}
		if len(records) < service.RecordsMax {
			break
		}
	}
	return found, nil
}

// mayReadChange checks the labels of both sides, and those that the object has now.
func (x *exchange) mayReadChange(c *api.Change) bool {
	before, after := service.Sides[api.Meta](c)
	denied := func(side *api.Meta) bool {
		reader := caller{x}
		return side.Name != "" && !(reader.Decide(authz.Read, c.Kind, side).Allowed && reader.Decide(authz.History, c.Kind, side).Allowed)
	}
	return !denied(&before) && !denied(&after) && x.sees(c.Kind, c.Key)
}

// withParts merges the changes of parts into a page of an object's own history.
func (x *exchange) withParts(view *fsm.View, items []api.HistoryItem, q partQuery) ([]api.HistoryItem, error) {
	records, err := x.partRecords(x.ctx(), view, q)
	if err != nil {
		return nil, err
	}
	for _, r := range records {
		at := slices.IndexFunc(items, func(item api.HistoryItem) bool { return item.Index == r.Index })
		if at < 0 {
			at = len(items)
			items = append(items, api.HistoryItem{Index: r.Index, Time: r.Time, Op: r.Op, By: service.Requester(r.Record),
				RequestID: r.RequestID, Action: "update", Through: service.ThroughText(r.Record, &r.parts[0])})
		}
		items[at].Parts = append(items[at].Parts, x.showChanges(r.shown())...)
		items[at].PartsMore = len(r.parts) - len(r.shown())
	}
	slices.SortFunc(items, func(a, b api.HistoryItem) int { return cmp.Compare(b.Index, a.Index) })
	return items[:min(len(items), q.limit)], nil
}

// parts adds the changes of an object's parts to its explanation.
func (s *story) parts(kind, key string) error {
	records, err := s.x.partRecords(s.x.ctx(), s.view, partQuery{kind: kind, whole: fsm.ObjectOf(s.view, kind, key), limit: whyRecordsMax})
	if err != nil {
		return err
	}
	for _, r := range records {
		for _, c := range r.shown() {
			s.change(r.Record, &c)
		}
		if more := len(r.parts) - len(r.shown()); more > 0 {
			s.add(r.Record, "%d more parts of %s %s were changed", more, kind, key)
		}
	}
	return nil
}
