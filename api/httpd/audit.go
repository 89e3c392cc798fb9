package httpd

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gorilla/mux"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// Limits of looking through the journal.
const (
	AuditScanMax   = 50_000 // records that one request looks at; the answer says where to go on
	requestRecords = 100    // of one request, parts of a large apply among them
)

type auditInput struct {
	From      uint64 `query:"from" doc:"records after this index; default: from the oldest"`
	Limit     int    `query:"limit" minimum:"1" maximum:"1000" default:"50" doc:"maximum number of records per page"`
	Since     string `query:"since" maxLength:"40" example:"2h" doc:"records after this time (RFC 3339) or duration before now"`
	Actor     string `query:"actor" maxLength:"256" doc:"only records of this principal, e.g. user:ada, key:ci or ada"`
	Verb      string `query:"verb" maxLength:"63" doc:"only this verb or operation, e.g. console, put or vm.put"`
	Kind      string `query:"kind" maxLength:"63" doc:"only records about objects of this kind"`
	Object    string `query:"object" maxLength:"256" doc:"only records about the object with this key; requires kind"`
	Name      string `query:"name" maxLength:"256" doc:"only actions on objects that have or had this name, also deleted ones"`
	Outcome   string `query:"outcome" maxLength:"63" doc:"done, refused, or a code such as forbidden"`
	RequestID string `query:"request_id" maxLength:"128" doc:"only records of this request ID"`
	Control   string `query:"control" maxLength:"63" doc:"only evidence for this compliance control, e.g. pci-dss:10.2.1.5"`
	Summary   bool   `query:"summary" doc:"only the latest changes by users and keys, newest first, with shortened rows and no next page"`
}

type requestInput struct {
	ID string `path:"id" maxLength:"128" doc:"request ID from a response, or the index of a record"`
}

func (s *Server) registerAudit(journal authz.Right) error {
	return errors.Join(
		handle(s, route{method: http.MethodGet, path: "/v1/audit", right: journal, answer: pageOf{api.TaggedRecord{}},
			summary: "List audit log records, oldest first",
			about:   "Each request scans a limited number of records, so a page may be empty and still have a next page."}, (*exchange).audit),
		handle(s, route{method: http.MethodGet, path: "/v1/audit/export", right: journal, class: classExport, noted: true, media: "application/x-ndjson",
			summary: "Export the audit log as a file that can be verified offline",
			about:   "One JSON object per line. The file is complete only if its last line has the field end."}, (*exchange).exportAudit),
		handle(s, route{method: http.MethodGet, path: "/v1/audit/records/{id}", right: journal, class: classExport,
			answer:  pageOf{api.TaggedRecord{}},
			summary: "Show the audit log records of a request"}, (*exchange).auditRequest),
		handle(s, route{method: http.MethodGet, path: "/v1/why-denied/{id}", right: authz.Right{Verb: authz.Read, Kind: api.KindRole, Scope: authz.ScopeSelf}, class: classExport, answer: api.Denial{},
			summary: "Explain why a request was denied",
			about:   "Available to the sender of the request and to callers who may read the audit log."}, (*exchange).whyDenied))
}

func (in *auditInput) query() (api.AuditQuery, error) {
	q := api.AuditQuery{Actor: in.Actor, Verb: in.Verb, Kind: in.Kind, Object: in.Object, Outcome: in.Outcome, RequestID: in.RequestID, Control: in.Control}
	if known := api.Controls(); in.Control != "" && !slices.Contains(known, in.Control) {
		return q, api.Invalid("control", "invalid value %q", api.Bounded(in.Control)).Allow("%s", strings.Join(known, ", "))
	}
	if in.Kind != "" {
		if kind, known := api.LookupKind(in.Kind); known {
			q.Kind = kind.Name
		}
	} else if in.Object != "" {
		return q, api.Invalid("object", "requires kind").Do("also set kind")
	}
	outcomes := []string{api.OutcomeDone, api.OutcomeRefused, string(api.CodeInvalid), string(api.CodeNotFound), string(api.CodeConflict), string(api.CodeForbidden),
		string(api.CodeUnauthenticated), string(api.CodeLimit), string(api.CodeUnknown), string(api.CodeUnavailable)}
	if in.Outcome != "" && !slices.Contains(outcomes, in.Outcome) {
		return q, api.Invalid("outcome", "invalid value %q", api.Bounded(in.Outcome)).Allow("%s", strings.Join(outcomes, ", "))
	}
	return q, nil
}

func (x *exchange) audit(in *auditInput) error {
	q, err := in.query()
	if err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	from := max(in.From, x.s.cfg.Journal.Floor())
	if in.From != 0 {
		from = in.From // below the floor is an error that says so
	}
	if in.Since != "" {
		since, err := x.since(view, in.Since)
		if err != nil {
			return err
		}
		from = max(from, since)
	}
	out := page[api.TaggedRecord]{Items: []api.TaggedRecord{}, Index: view.Index()}
	if in.Summary {
		err = summarizeAudit(x, &out, auditSearch{q, in.Name}, from, in.Limit)
	} else {
		err = x.scan(&out, auditSearch{q, in.Name}, from, in.Limit)
	}
	if err != nil {
		return err
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}

// since is the index of the last record before a point in time, as far as the
// journal reaches back.
func (x *exchange) since(view *fsm.View, text string) (uint64, error) {
	at, err := ParsePoint(text, view.Time())
	if err != nil {
		return 0, api.Invalid("since", "invalid value %q", api.Bounded(text)).
			Allow("a time, e.g. 2026-01-02T15:04:05Z, or a duration before now, e.g. 2h")
	}
	index, err := x.indexAt(view, at.Add(-time.Nanosecond))
	if api.CodeOf(err) == api.CodeGone {
		return x.s.cfg.Journal.Floor(), nil
	}
	return index, err
}

type exportInput struct {
	From uint64 `query:"from" doc:"records after this index; default: from the oldest"`
	To   uint64 `query:"to" doc:"records up to this index; default: to the newest"`
}

// exportAudit sends records of the journal as a file.
func (x *exchange) exportAudit(in *exportInput) error {
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	floor := x.s.cfg.Journal.Floor()
	if in.From != 0 && in.From < floor {
		return api.Errorf(api.CodeGone, "history up to index %d is no longer retained", floor).Allow("index %d or later", floor)
	}
	if in.To == 0 || in.To > view.Index() {
		in.To = view.Index()
	}
	if in.From = max(in.From, floor); in.From > in.To {
		return api.Invalid("from", "%d is past the last index, %d", in.From, in.To).Allow("%d to %d", floor, in.To)
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.uploads)
	if err != nil {
		return err
	}
	defer leave()
	x.w.Header().Set("Content-Type", "application/x-ndjson")
	x.index(view.Index())
	return x.s.cfg.Journal.Export(x.ctx(), &patient{x}, in.From, in.To)
}

// requestID checks the ID of a request in the path.
func requestID(r *http.Request) (string, error) {
	id := mux.Vars(r)["id"]
	if id == "" || len(id) > fsm.RequestIDLengthMax || strings.Trim(id, requestIDChars) != "" {
		return "", api.Invalid("id", "is not a valid request ID").Allow("1 to %d letters, digits or -._~:+/=", fsm.RequestIDLengthMax)
	}
	return id, nil
}

// auditRequest shows the records of one request, or that of an index.
func (x *exchange) auditRequest(*requestInput) error {
	id, err := requestID(x.r)
	if err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{})
	if err != nil {
		return err
	}
	out := page[api.TaggedRecord]{Items: []api.TaggedRecord{}, Index: view.Index()}
	if index, err := strconv.ParseUint(id, 10, 64); err == nil && index > 0 {
		records, err := x.s.cfg.Journal.Range(x.ctx(), index-1, index, 1)
		if err != nil {
			return err
		}
		for i := range records {
			out.Items = append(out.Items, x.showRecord(&records[i], service.Subjects(&records[i])))
		}
	} else if out.Items, err = x.recordsOf(id); err != nil {
		return err
	}
	if len(out.Items) == 0 {
		return x.noSuchRequest(id)
	}
	x.index(view.Index())
	return x.answer(http.StatusOK, out)
}

// recordsOf are the records of a request, oldest first.
func (x *exchange) recordsOf(id string) ([]api.TaggedRecord, error) {
	records, err := x.s.cfg.Journal.Find(x.ctx(), `"`+id, 0, requestRecords)
	if err != nil {
		return nil, err
	}
	q, out := api.AuditQuery{RequestID: id}, []api.TaggedRecord{}
	for _, r := range slices.Backward(records) {
		if chosen, ok := q.Select(r); ok {
			out = append(out, x.showRecord(&chosen, service.Subjects(&chosen)))
		}
	}
	return out, nil
}

func (x *exchange) noSuchRequest(id string) error {
	return api.Errorf(api.CodeNotFound, "request %s is not in the audit log, or you may not see it", api.Bounded(id)).
		Do("retry shortly: denied requests and sensitive reads are logged after a few seconds, failed sign-ins after a minute; other " +
			"requests that change nothing are not logged")
}

// whyDenied tells why a request was refused: its sender, and those who may read
// the journal.
func (x *exchange) whyDenied(*requestInput) error {
	id, err := requestID(x.r)
	if err != nil {
		return err
	}
	if _, err := x.barrier(ReadOptions{}); err != nil {
		return err
	}
	auditor, err := x.decide(authz.History, authz.KindJournal, "", "")
	if err != nil {
		return err
	}
	told, err := x.refusals(id)
	if err != nil {
		return err
	}
	for _, d := range slices.Backward(told) {
		if d.By != x.who.by && !auditor.Allowed {
			continue
		}
		d.Requests = []string{id} // of others like it only their number is told
		x.explain(&d)
		return x.answer(http.StatusOK, d)
	}
	return x.noSuchRequest(id)
}

// refusals are those of a request, oldest first.
func (x *exchange) refusals(id string) ([]api.Denial, error) {
	records, err := x.recordsOf(id)
	if err != nil {
		return nil, err
	}
	var out []api.Denial
	for i := range records {
		r := &records[i]
		if r.Code != "" {
			out = append(out, api.Denial{Index: r.Index, Access: api.Access{Time: r.Time, By: r.By, Verb: r.Op, Object: r.Message, Code: r.Code,
				Reason: "rejected because of the cluster's state", Count: 1}})
		}
		if r.Access == nil {
			continue
		}
		for _, a := range r.Access.Items {
			if a.Code != "" {
				out = append(out, api.Denial{Access: a, Node: r.Access.Node, Index: r.Index})
			}
		}
	}
	if x.s.cfg.Audit != nil {
		for _, a := range x.s.cfg.Audit.Pending(id) {
			if a.Code != "" {
				out = append(out, api.Denial{Access: a, Node: x.s.cfg.Node})
			}
		}
	}
	return out, nil
}

// explain says it in a sentence, and which roles would have allowed it.
func (x *exchange) explain(d *api.Denial) {
	what := strings.TrimSpace(authz.Verb(d.Verb).Phrase() + " " + d.Kind + " " + d.Object)
	d.Summary = fmt.Sprintf("%s may not %s: %s", d.By, what, d.Reason)
	switch {
	case d.By == "": // nobody was signed in
		d.Summary = strings.TrimSpace("sign-in failed: " + d.Reason)
		if d.Object != "" {
			d.Summary = fmt.Sprintf("sign-in as %s failed: %s", d.Object, d.Reason)
		}
		return
	case d.Code == api.CodeLimit:
		d.Summary = d.Reason
		return
	case d.Kind == "":
		d.Summary = fmt.Sprintf("%s failed (%s): %s", what, d.Code, d.Reason)
		return
	case d.Code != api.CodeForbidden:
		return
	}
	view := x.s.cfg.Cluster.State().Read()
	rules, err := x.rules()
	if err != nil {
		return
	}
	q := authz.Request{Principal: d.By, Verb: authz.Verb(d.Verb), Kind: d.Kind, Name: d.Object, Time: d.Time}
	q.IP, _ = netip.ParseAddr(d.From) // none: it has no address
	if tenant, name := api.SplitKey(d.Object); tenant != "" {
		q.Tenant, q.Name = tenant, name
	}
	if name, isKey := strings.CutPrefix(d.By, fsm.KeyPrincipal("")); isKey {
		if key := fsm.APIKeys.Get(view, name); key != nil {
			d.Owner = key.Owner
		}
	}
	if authz.AdminsOnly(q.Verb, q.Kind) {
		d.Allowed = []string{api.RoleAdmin}
		return
	}
	names := api.BuiltInRoles()
	for r := range fsm.Roles.All(view) {
		if !x.bounded() || x.covers(r.Tenants) { // others are not the caller's to know
			names = append(names, r.Name)
		}
	}
	x.withLabels(&q, d.Labels)
	for _, name := range names {
		if q.Roles = []string{name}; rules.Allow(&q).Allowed {
			d.Allowed = append(d.Allowed, name)
		}
		if len(d.Allowed) == rolesToldMax {
			break
		}
	}
}

// rolesToldMax bounds the roles that are told to somebody who was refused.
const rolesToldMax = 20
