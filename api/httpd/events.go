package httpd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// eventBatchMax is how many records a stream looks at before it checks again
// that it may go on.
const eventBatchMax = 256

type eventInput struct {
	Index  uint64   `query:"index" doc:"events after this index; default: only new events"`
	Kind   []string `query:"kind,explode" maxItems:"32" doc:"only changes of these kinds; may be repeated"`
	Tenant string   `query:"tenant" maxLength:"63" doc:"only changes of this tenant's objects"`
	Label  []string `query:"label,explode" maxItems:"16" doc:"only objects with this label before or after the change"`
	Figure []string `query:"figures,explode" maxItems:"8" example:"/v1/stats/nodes" doc:"stats path to send every 10 s"`
	LastID string   `header:"Last-Event-ID" maxLength:"20" doc:"same as index; sent by browsers when they reconnect"`
}

// event is a message of a WebSocket stream.
type event struct {
	Type   string            `json:"type"` // change, figures, beat or problem
	Index  uint64            `json:"index,omitzero"`
	Record *api.TaggedRecord `json:"record,omitzero"`
	Answer *figures          `json:"answer,omitzero"`
	Error  *Problem          `json:"error,omitzero"`
}

func (s *Server) registerEvents() error {
	return handle(s, route{method: http.MethodGet, path: "/v1/events", right: authz.Right{Verb: authz.Watch, Kind: authz.KindEvent, Scope: authz.ScopeCluster},
		media: "text/event-stream", summary: "Stream change events",
		about: "Sends server-sent events named change, or the same as WebSocket messages. An event's id is the index to resume from. " +
			"A heartbeat line (beat) is sent every 10 s, along with the metrics requested with the figures parameter: events named " +
			"figures, each with a path, a status and a response body."},
		(*exchange).events)
}

// sink is where a stream goes.
type sink interface {
	change(index uint64, r *api.TaggedRecord) error
	beat(index uint64) error
	figures(f *figures) error
	problem(p *Problem)
}

// filter selects changes.
type filter struct {
	x      *exchange
	kinds  []string
	tenant string
	labels map[string]string
	asks   bool
	brings []string // paths of figures
}

func (x *exchange) events(in *eventInput) error {
	f, err := x.newFilter(in)
	if err != nil {
		return err
	}
	view, err := x.barrier(ReadOptions{Stale: true})
	if err != nil {
		return err
	}
	from := view.Index()
	if in.LastID != "" {
		if in.Index, err = strconv.ParseUint(in.LastID, 10, 64); err != nil {
			return api.Invalid("Last-Event-ID", "invalid value %q", in.LastID).Allow("the id of an event")
		}
	}
	if in.Index != 0 {
		from = in.Index
		if _, err := x.recordsAfter(from); err != nil {
			return err
		}
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.streams)
	if err != nil {
		return err
	}
	defer leave()
	if err := x.saysWhy(); err != nil {
		return err
	}
	x.index(from)
	if upgrade(x.r) {
		return x.socketEvents(f, from)
	}
	x.w.Header().Set("Content-Type", "text/event-stream")
	x.w.WriteHeader(http.StatusOK)
	out := &sseSink{x: x, flush: http.NewResponseController(x.w)}
	if err := out.beat(from); err != nil {
		return nil //nolint:nilerr // the client is gone
	}
	x.follow(x.ctx(), f, from, out)
	return nil
}

func (x *exchange) newFilter(in *eventInput) (*filter, error) {
	labels, err := parseSelector(in.Label)
	if err != nil {
		return nil, err
	}
	for i, name := range in.Kind {
		k, ok := api.LookupKind(name)
		if !ok {
			return nil, api.Invalid("kind", "unknown kind %q", api.Bounded(name)).Do("see /v1/openapi.json")
		}
		in.Kind[i] = k.Name
	}
	if in.Tenant != "" {
		if err := api.CheckName("tenant", in.Tenant); err != nil {
			return nil, err
		}
	}
	if err := checkFigures(in.Figure); err != nil {
		return nil, err
	}
	return &filter{x: x, kinds: in.Kind, tenant: in.Tenant, labels: labels, asks: true, brings: in.Figure}, nil
}

// goOn reports whether the caller may still follow what changes. Who may look at
// everything is spared the question about each change.
func (f *filter) goOn(view *fsm.View) error {
	if err := f.x.stillMay(view); err != nil {
		return err
	}
	r, err := f.x.rules()
	if err != nil {
		return err
	}
	f.asks = r.denies || !f.x.who.admin()
	return nil
}

// show is the part of a record that the filter selects and the caller may see;
// nil when there is none.
func (f *filter) show(r *api.Record) *api.TaggedRecord {
	var changes []api.Change
	for _, c := range r.Changes {
		if len(f.kinds) > 0 && !slices.Contains(f.kinds, c.Kind) || !f.selects(&c, r.Index) {
			continue
		}
		if c, ok := f.x.showChange(filterChange(f.x, c)); ok {
			changes = append(changes, c)
		}
	}
	if len(changes) == 0 {
		return nil
	}
	out := api.TaggedRecord{Record: *r}
	if service.IsPrincipal(r.By) {
		withSubjects(&out, service.VisibleSubjects(r, changes))
	}
	out.Changes, out.Access = changes, nil // whoever follows changes need not be an auditor
	if f.x.bounded() {                     // nor know of others from where they came, and what was refused to them
		out.Origin, out.Message, out.Digest = nil, "", ""
	}
	return &out
}

func (f *filter) selects(c *api.Change, index uint64) bool {
	if f.tenant == "" && f.labels == nil && !f.asks {
		return true
	}
	kind, known := api.LookupKind(c.Kind)
	if !known || !f.x.withoutFormer(c) {
		return false
	}
	row := c.After
	if len(row) == 0 {
		row = c.Before
	}
	tenant := tenantOfRow(kind, c.Key, row)
	if f.tenant != "" && tenant != f.tenant {
		return false
	}
	if f.labels != nil && !carries(c.Before, f.labels) && !carries(c.After, f.labels) {
		return false
	}
	return !f.asks || f.x.seesChange(c, kind, tenant, index)
}

func carries(row json.RawMessage, labels map[string]string) bool {
	var head struct {
		Labels map[string]string `json:"labels"`
	}
	return len(row) > 0 && json.Unmarshal(row, &head) == nil && api.MatchLabels(head.Labels, labels)
}

// recordsAfter are the next records, from memory or the journal.
func (x *exchange) recordsAfter(index uint64) ([]*api.Record, error) {
	if records, ok := x.s.cfg.Cluster.State().Recent(index, eventBatchMax); ok {
		return records, nil
	}
	stored, err := x.s.cfg.Journal.Range(x.ctx(), index, ^uint64(0), eventBatchMax)
	if err != nil {
		return nil, err
	}
	records := make([]*api.Record, len(stored))
	for i := range stored {
		records[i] = &stored[i]
	}
	return records, nil
}

// follow sends what changes until the client goes, the key or the right is taken
// away, the node shuts down, or the history is gone.
func (x *exchange) follow(ctx context.Context, f *filter, at uint64, out sink) {
	beat, check := time.NewTicker(Heartbeat), time.NewTicker(rightsCheckInterval)
	defer beat.Stop()
	defer check.Stop()
	ctx, cancel := context.WithCancel(ctx)
	fresh, wait := x.bring(ctx, f.brings)
	defer wait()
	defer cancel()
	state := x.s.cfg.Cluster.State()
	for {
		advanced, view := state.Advanced(), state.Read()
		if err := f.goOn(view); err != nil {
			out.problem(problemOf(err, x.requestID))
			return
		}
		records, err := x.recordsAfter(at)
		if err == nil && len(records) == 0 {
			err = x.s.cutOff() // who waits here would take silence for peace
		}
		if err != nil {
			out.problem(problemOf(err, x.requestID))
			return
		}
		for _, r := range records {
			if at = r.Index; ctx.Err() != nil {
				return
			}
			if shown := f.show(r); shown != nil && out.change(at, shown) != nil {
				return
			}
		}
		if len(records) > 0 {
			continue
		}
		select {
		case <-advanced:
		case <-x.keyWatch(view):
		case figures := <-fresh:
			if out.figures(figures) != nil {
				return
			}
		case <-check.C:
		case <-beat.C:
			if out.beat(at) != nil {
				return
			}
		case <-x.s.cfg.Shutdown:
			out.problem(problemOf(api.Errorf(api.CodeUnavailable, "this node is shutting down").Do("reconnect to another node"), x.requestID))
			return
		case <-ctx.Done():
			return
		}
	}
}

// sseSink writes server-sent events.
type sseSink struct {
	x     *exchange
	flush *http.ResponseController
}

func (s *sseSink) write(format string, args ...any) error {
	_ = s.flush.SetWriteDeadline(time.Now().Add(WriteIdleMax))
	if _, err := fmt.Fprintf(s.x.w, format, args...); err != nil {
		return err
	}
	return s.flush.Flush()
}

func (s *sseSink) change(index uint64, r *api.TaggedRecord) error {
	body, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return s.write("id: %d\nevent: change\ndata: %s\n\n", index, body)
}

func (s *sseSink) beat(index uint64) error { return s.write(": beat\nid: %d\n\n", index) }

func (s *sseSink) figures(f *figures) error {
	body, err := json.Marshal(f)
	if err != nil {
		return err
	}
	return s.write("event: figures\ndata: %s\n\n", body)
}

func (s *sseSink) problem(p *Problem) {
	body, _ := json.Marshal(p)
	_ = s.write("event: problem\ndata: %s\n\n", body)
}

// socketSink writes messages of a WebSocket.
type socketSink struct {
	ctx  context.Context
	conn *websocket.Conn
}

func (s *socketSink) write(e event) error {
	body, err := json.Marshal(e)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(s.ctx, WriteIdleMax)
	defer cancel()
	return s.conn.Write(ctx, websocket.MessageText, body)
}

func (s *socketSink) change(index uint64, r *api.TaggedRecord) error {
	return s.write(event{Type: "change", Index: index, Record: r})
}

func (s *socketSink) beat(index uint64) error { return s.write(event{Type: "beat", Index: index}) }

func (s *socketSink) figures(f *figures) error { return s.write(event{Type: "figures", Answer: f}) }

func (s *socketSink) problem(p *Problem) { _ = s.write(event{Type: "problem", Error: p}) }

func (x *exchange) socketEvents(f *filter, from uint64) error {
	if err := x.checkOrigin(); err != nil {
		return err
	}
	conn, err := x.accept(streamProtocol)
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	ctx := conn.CloseRead(context.WithoutCancel(x.ctx())) // ends when the client closes, or sends anything
	out := &socketSink{ctx: ctx, conn: conn}
	if out.beat(from) == nil {
		x.follow(ctx, f, from, out)
	}
	_ = conn.Close(websocket.StatusNormalClosure, "")
	return nil
}
