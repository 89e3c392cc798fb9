package httpd

import (
	"encoding/json"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// PastInput are the parameters of what tells about an object's past.
type PastInput struct {
	Kind   string `path:"kind" maxLength:"32" doc:"kind of the object, e.g. vm"`
	Name   string `path:"name" maxLength:"200" doc:"name of the object"`
	Tenant string `query:"tenant" maxLength:"63" doc:"tenant of the object; default: default"`
}

type historyInput struct {
	PastInput
	Limit  int    `query:"limit" minimum:"1" maximum:"1000" default:"50" doc:"maximum number of changes per page"`
	Before uint64 `query:"before" doc:"only changes before this index"`
	Parts  bool   `query:"parts" doc:"also list the changes of the object's parts, e.g. the records of a zone"`
}

type diffInput struct {
	PastInput
	From string `query:"from" required:"true" maxLength:"40" example:"2h" doc:"start: an index, a time (RFC 3339), or a duration before now"`
	To   string `query:"to" maxLength:"40" doc:"end, in the same formats as from; default: now"`
}

type revertInput struct {
	WriteOptions
	PastInput
	IfMatch string `header:"If-Match" maxLength:"32" doc:"fail if the object has changed since this index (an ETag); * skips the check"`
}

type revertBody struct {
	To uint64 `json:"to" doc:"index to revert to"`
}

func (s *Server) registerHistory() error {
	past := authz.Right{Verb: authz.History, Kind: authz.KindJournal, Scope: authz.ScopeTenant}
	journal := authz.Right{Verb: authz.History, Kind: authz.KindJournal, Scope: authz.ScopeCluster}
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/history/{kind}/{name}", right: past, answer: pageOf{api.HistoryItem{}},
			summary: "List the changes of an object, newest first"}, (*exchange).history),
		handle(s, route{method: http.MethodGet, path: "/v1/why/{kind}/{name}", right: past, answer: api.Explanation{},
			summary: "Explain an object's current state"}, (*exchange).why),
		handle(s, route{method: http.MethodGet, path: "/v1/diff/{kind}/{name}", right: past, answer: api.Diff{},
			summary: "Compare an object between two points in time"}, (*exchange).diff),
		handle(s, route{method: http.MethodPost, path: "/v1/revert/{kind}/{name}", right: authz.Right{Verb: authz.Update, Kind: authz.KindJournal, Scope: authz.ScopeTenant},
			change: true, body: revertBody{}, bytes: VerbBytesMax, answer: api.Applied{}, summary: "Revert an object to its state at an index",
			about: "The object is updated, recreated or deleted as needed. Deleted disks are restored with their data if they are still " +
				"in the trash. A secret gets its former value for as long as the trash would keep it, which also needs the permission to " +
				"reveal it. To undo a single change, revert to the index before it and send its own index in If-Match."},
			(*exchange).revert),
		s.registerAudit(journal),
		handle(s, route{method: http.MethodGet, path: "/v1/audit/verify", right: authz.Right{Verb: authz.Verify, Kind: authz.KindJournal, Scope: authz.ScopeCluster},
			media: "application/x-ndjson", summary: "Verify this node's audit log",
			about: "One JSON object per line. The last line has the field done, and error identifies the first invalid record."}, (*exchange).
			verify))
}

// past finds the kind that the path names and the object's key.
func (x *exchange) past(in *PastInput) (resourceOf, string) {
	return x.s.resources[x.kind.Name], x.kind.Key(x.tenant, in.Name)
}

func (x *exchange) history(in *historyInput) error {
	res, key := x.past(&in.PastInput)
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	records, err := x.s.cfg.Journal.History(x.ctx(), res.kind().Name, key, in.Before, in.Limit)
	if err != nil {
		return err
	}
	out := page[api.HistoryItem]{Items: []api.HistoryItem{}, Index: view.Index()}
	for i := range records {
		if c, ok := x.seenOf(&records[i], res.kind().Name, key); ok {
			shown, _ := x.showChange(c)
			out.Items = append(out.Items, api.HistoryItem{Index: records[i].Index, Time: records[i].Time, Op: records[i].Op,
				RequestID: records[i].RequestID, Action: c.Action(), Before: shown.Before, After: shown.After,
				By: service.Requester(&records[i]), Through: service.ThroughText(&records[i], &c),
				Subject: subjectOfChange(x, &records[i], &c)})
		}
	}
	if in.Parts {
		out.Items, err = x.withParts(view, out.Items, partQuery{x.kind.Name, fsm.ObjectOf(view, x.kind.Name, key), in.Before, in.Limit})
		if err != nil {
			return err
		}
	}
	if len(out.Items) == 0 && in.Before == 0 && res.row(view, key) == nil {
		return api.Errorf(api.CodeNotFound, "does not exist and has no history").On(res.kind().Name, key)
	}
	if len(out.Items) == in.Limit {
		out.Next = strconv.FormatUint(out.Items[len(out.Items)-1].Index, 10)
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}

// subjectOfChange is the object on whose account a row changed, if the caller may read it.
func subjectOfChange(x *exchange, r *api.Record, c *api.Change) *api.Subject {
	subjects := service.Subjects(r)
	_, name := api.SplitKey(c.Key)
	own := func(s api.Subject) bool { return s.Kind == c.Kind && (s.Key == c.Key || s.FormerName == name) }
	at := slices.IndexFunc(subjects, own)
	if at < 0 && len(subjects) != 1 {
		return nil
	}
	subject := &subjects[max(at, 0)]
	tenant, _ := api.SplitKey(subject.Key)
	keys := []string{subject.Key}
	if subject.FormerName != "" {
		keys = append(keys, api.Key(tenant, subject.FormerName))
	}
	for _, key := range keys {
		if change := service.ChangeOf(r, subject.Kind, key); change == nil || !x.mayReadChange(change) {
			return nil
		}
	}
	return subject
}

// seenOf is the object's change in a record, as far as the caller may see it.
func (x *exchange) seenOf(r *api.Record, kind, key string) (c api.Change, ok bool) {
	if found := service.ChangeOf(r, kind, key); found != nil {
		c = filterChange(x, *found)
		ok = x.withoutFormer(&c)
	}
	if ok && kind == api.KindAlert { // a deleted one has no row by which the request could be refused
		alerts := x.s.resources[kind].kind()
		ok = !x.namedHiddenVM(alerts, c.Before) && !x.namedHiddenVM(alerts, c.After)
	}
	return c, ok
}

// verify recomputes the journal's chain, and tells how far it is.
func (x *exchange) verify(*noInput) error {
	x.leaveSlot()
	leave, err := x.enter(x.s.uploads)
	if err != nil {
		return err
	}
	defer leave()
	x.w.Header().Set("Content-Type", "application/x-ndjson")
	x.w.WriteHeader(http.StatusOK)
	to := &patient{x}
	say := func(report api.AuditReport) {
		body, err := json.Marshal(report)
		if err != nil {
			return
		}
		_, _ = to.Write(append(body, '\n'))
		_ = to.flush()
	}
	report, err := x.s.cfg.Journal.Verify(x.ctx(), func(records uint64) { say(api.AuditReport{Records: records}) })
	if x.ctx().Err() != nil {
		return nil // nobody listens any more, which says nothing of the journal
	}
	if report.Done = true; err != nil {
		report.Error = api.AsError(err)
		x.s.log.Error("audit log verification failed", "request_id", x.requestID, "error", err)
	}
	say(report)
	return nil
}

// point finds the index that a point in time stands for: an index, a time, or
// a duration before now.
func (x *exchange) point(view *fsm.View, field, text string) (uint64, error) {
	if text == "" {
		return view.Index(), nil
	}
	if n, err := strconv.ParseUint(text, 10, 64); err == nil {
		if n > view.Index() {
			return 0, api.Invalid(field, "is in the future").Allow("up to %d", view.Index())
		}
		return n, nil
	}
	at, err := ParsePoint(text, view.Time())
	if err != nil {
		return 0, api.Invalid(field, "invalid value %q", text).
			Allow("an index, a time, e.g. 2026-01-02T15:04:05Z, or a duration before now, e.g. 2h")
	}
	return x.indexAt(view, at)
}

// ParsePoint reads a time in RFC 3339, or a duration before now.
func ParsePoint(text string, now time.Time) (time.Time, error) {
	if d, err := api.ParseTimeSpan(text); err == nil {
		if d < 0 {
			return time.Time{}, errors.New("is negative")
		}
		return now.Add(-d), nil
	}
	return time.Parse(time.RFC3339, text)
}

// indexAt is the index of the last record not later than a time. Times of
// records never go back, so halving finds it.
func (x *exchange) indexAt(view *fsm.View, at time.Time) (uint64, error) {
	floor := x.s.cfg.Journal.Floor()
	low, high := floor, view.Index() // low is not later; everything after high is
	found := low
	for low < high {
		middle := low + (high-low)/2
		records, err := x.s.cfg.Journal.Range(x.ctx(), middle, high, 1)
		if err != nil {
			return 0, err
		}
		if len(records) == 0 || records[0].Time.After(at) {
			high = middle
			continue
		}
		found, low = records[0].Index, records[0].Index
	}
	if found == floor && floor > 0 {
		return 0, api.Errorf(api.CodeGone, "history at %s is no longer retained", at.UTC().Format(time.RFC3339)).
			Allow("a time after index %d", floor)
	}
	return found, nil
}
