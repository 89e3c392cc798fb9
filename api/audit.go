package api

import (
	"slices"
	"strings"
	"time"
)

// Bounds of what the journal keeps of requests that changed nothing.
const (
	AccessesMax       = 200 // different ones of one entry
	AccessIDsMax      = 20  // request IDs of one of them; the rest is counted
	StrangerCountsMax = 64  // of one entry
	AccessTextMax     = 200 // bytes of a reason
	AccessNameMax     = 256 // bytes of a name, a key or an ID
)

// Origin is where a change came from and why it was allowed, as its record tells.
// What nodes and the cluster itself do has none.
type Origin struct {
	From  string   `json:"from,omitzero"`  // address that asked
	Roles []string `json:"roles,omitzero"` // of whoever asked
	Rule  string   `json:"rule,omitzero"`  // that allowed it; empty: it is what everybody may
}

// Check checks the bounds.
func (o *Origin) Check() error {
	var p problems
	checkText(&p, "origin.from", o.From, AccessNameMax)
	checkText(&p, "origin.rule", o.Rule, AccessNameMax)
	if n := len(o.Roles); n > UserRolesMax {
		p.add("origin.roles", "has %d", n).Allow("at most %d", UserRolesMax)
	}
	for _, r := range o.Roles {
		checkText(&p, "origin.roles", r, AccessNameMax)
	}
	return p.err()
}

// Access is a request that changed nothing and is kept all the same: it was
// refused, or it showed what is sensitive. Such requests that are alike and came within
// a second are one.
type Access struct {
	Time     time.Time `json:"time"`            // of the first one, by the clock of the node that answered
	By       string    `json:"by"`              // who asked, as in Record
	Roles    []string  `json:"roles,omitzero"`  // that counted for the request
	From     string    `json:"from,omitzero"`   // address
	Verb     string    `json:"verb"`            //
	Kind     string    `json:"kind"`            //
	Object   string    `json:"object,omitzero"` // key; empty: a list, or several
	Code     Code      `json:"code,omitzero"`   // of the refusal; empty: it was answered
	Rule     string    `json:"rule,omitzero"`   // that decided; empty: none did
	Reason   string    `json:"reason,omitzero"` // in words
	Requests []string  `json:"requests"`        // their IDs, the first AccessIDsMax of them
	Count    int       `json:"count"`           // how many they were
	// Labels are those that the object was to get, as far as a rule asks for them. Left
	// out: it was to keep its own.
	Labels map[string]string `json:"labels,omitzero"`
}

// Strangers is how many requests without a good key or session were refused.
type Strangers struct {
	Class string `json:"class"` // what they lacked: no-key, bad-key, sign-in, ticket, page, rate
	Count int64  `json:"count"`
}

// Accesses is what one node tells of the requests that it answered since it
// told last.
type Accesses struct {
	Node      string      `json:"node"`
	Items     []Access    `json:"items,omitzero"`
	Strangers []Strangers `json:"strangers,omitzero"`
	Dropped   int64       `json:"dropped,omitzero"` // that it could not keep
}

// Validate checks the bounds.
func (a *Accesses) Validate() error {
	var p problems
	p.addErr(CheckName("node", a.Node))
	if n := len(a.Items); n > AccessesMax {
		p.add("items", "has %d", n).Allow("at most %d", AccessesMax)
	}
	if n := len(a.Strangers); n > StrangerCountsMax {
		p.add("strangers", "has %d", n).Allow("at most %d", StrangerCountsMax)
	}
	for _, s := range a.Strangers {
		checkText(&p, "strangers.class", s.Class, NameLengthMax)
	}
	for i := range a.Items {
		a.Items[i].check(&p)
	}
	return p.err()
}

func (a *Access) check(p *problems) {
	for _, f := range []struct{ field, text string }{
		{"by", a.By}, {"from", a.From}, {"verb", a.Verb}, {"kind", a.Kind}, {"object", a.Object}, {"code", string(a.Code)}, {"rule", a.Rule},
	} {
		checkText(p, "items."+f.field, f.text, AccessNameMax)
	}
	checkText(p, "items.reason", a.Reason, AccessTextMax)
	checkLabels(p, "items.labels", a.Labels)
	if n := len(a.Requests); n > AccessIDsMax {
		p.add("items.requests", "has %d", n).Allow("at most %d", AccessIDsMax)
	}
	for _, id := range a.Requests {
		checkText(p, "items.requests", id, AccessNameMax)
	}
	if n := len(a.Roles); n > UserRolesMax {
		p.add("items.roles", "has %d", n).Allow("at most %d", UserRolesMax)
	}
	for _, r := range a.Roles {
		checkText(p, "items.roles", r, AccessNameMax)
	}
}

// Outcome is "done" for a request that was answered, and else the code of its
// refusal.
func (a *Access) Outcome() string {
	if a.Code == "" {
		return OutcomeDone
	}
	return string(a.Code)
}

// The outcomes that AuditQuery takes besides codes.
const (
	OutcomeDone    = "done"
	OutcomeRefused = "refused" // with whatever code
)

// AuditQuery chooses records of the journal; what is empty asks nothing.
type AuditQuery struct {
	Actor     string // as user:ada or key:ci, or the name alone
	Verb      string // of a request, as console; or of an entry, as vm.put or put
	Kind      string // of an object
	Object    string // its key; with Kind
	Outcome   string // OutcomeDone, OutcomeRefused, or a code
	RequestID string
	Control   string // for which it is evidence, as Controls has them
}

// Any reports whether the query asks anything.
func (q *AuditQuery) Any() bool { return *q != AuditQuery{} }

// Select returns the record with what the query chose of it; ok is false when
// that is nothing.
func (q *AuditQuery) Select(r Record) (_ Record, ok bool) {
	own := q.actor(r.By) && q.verb(r.Op) && q.outcome(r.Code) && q.changes(r.Changes) && (q.RequestID == "" || partOf(r.RequestID, q.RequestID)) &&
		(q.Control == "" || slices.Contains(r.Controls(), q.Control))
	if r.Access == nil || own && !q.Any() {
		return r, own
	}
	told := *r.Access
	told.Items = slices.DeleteFunc(slices.Clone(told.Items), func(a Access) bool { return !q.access(&a) })
	if q.Any() {
		told.Strangers, told.Dropped = nil, 0
	}
	r.Access = &told
	return r, len(told.Items) > 0
}

func (q *AuditQuery) access(a *Access) bool {
	verb := q.verb(a.Verb) || q.verb(a.Kind+"."+a.Action())
	return q.actor(a.By) && verb && q.outcome(a.Code) && (q.Kind == "" || q.Kind == a.Kind) && (q.Object == "" || q.Object == a.Object) &&
		(q.RequestID == "" || slices.Contains(a.Requests, q.RequestID)) && (q.Control == "" || slices.Contains(a.Controls(), q.Control))
}

// partOf reports whether an entry belongs to a request: a large apply numbers
// its parts, and an entry that was tried anew has a + for each time.
func partOf(entry, request string) bool {
	rest, ok := strings.CutPrefix(entry, request)
	rest = strings.TrimLeft(rest, "+")
	return ok && (rest == "" || rest[0] == '/')
}

func (q *AuditQuery) actor(by string) bool {
	_, name, _ := strings.Cut(by, ":")
	return q.Actor == "" || q.Actor == by || q.Actor == name
}

func (q *AuditQuery) verb(op string) bool {
	_, last, _ := strings.Cut(op, ".")
	return q.Verb == "" || q.Verb == op || q.Verb == last
}

func (q *AuditQuery) outcome(code Code) bool {
	switch q.Outcome {
	case "":
		return true
	case OutcomeDone:
		return code == ""
	case OutcomeRefused:
		return code != ""
	}
	return q.Outcome == string(code)
}

func (q *AuditQuery) changes(changes []Change) bool {
	if q.Kind == "" {
		return true
	}
	return slices.ContainsFunc(changes, func(c Change) bool { return c.Kind == q.Kind && (q.Object == "" || c.Key == q.Object) })
}

// Denial tells why a request was refused.
type Denial struct {
	Access
	Node    string   `json:"node"`             // that refused it
	Index   uint64   `json:"index,omitzero"`   // of its record in the journal; 0: it is not there yet
	Summary string   `json:"summary"`          // in one sentence
	Allowed []string `json:"allowed,omitzero"` // roles whose rules, as they are now, would have allowed it
	Owner   string   `json:"owner,omitzero"`   // whom the key belongs to that asked: it needs one of these roles as well
}
