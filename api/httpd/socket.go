package httpd

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/coder/websocket"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
	"github.com/debvisor/debvisor/api/input"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// socket implements service.Socket.
type socket struct {
	serviceRequest
	ctx  context.Context
	conn *websocket.Conn
}

func (r serviceRequest) Accept(serve func(service.Socket) error) error {
	x := r.x
	if !upgrade(x.r) {
		return withStatus(http.StatusUpgradeRequired, api.Errorf(api.CodeInvalid, "this route requires a WebSocket"))
	}
	if err := x.checkOrigin(); err != nil {
		return err
	}
	x.leaveSlot()
	leave, err := x.enter(x.s.streams)
	if err != nil {
		return err
	}
	defer leave()
	conn, err := x.accept(streamProtocol)
	if err != nil {
		return nil //nolint:nilerr // Accept has answered
	}
	ctx, cancel := context.WithCancelCause(x.ctx())
	var watch sync.WaitGroup
	defer watch.Wait()
	defer cancel(nil)
	watch.Go(func() {
		select {
		case <-ctx.Done():
		case <-x.s.cfg.Shutdown:
			cancel(api.Errorf(api.CodeUnavailable, "this node is shutting down"))
		}
	})
	s := socket{r, ctx, conn}
	if err := serve(s); err != nil {
		s.sendError(err)
	}
	_ = conn.Close(websocket.StatusNormalClosure, "") // the client may have gone
	return nil
}

func (s socket) sendError(err error) {
	if s.ctx.Err() != nil {
		err = context.Cause(s.ctx)
	} else if api.CodeOf(err) == api.CodeInternal {
		s.x.s.log.Error("request failed", "request_id", s.x.requestID, "path", s.x.r.URL.Path, "error", err)
	}
	s.x.noteRefused(err)
	raw, _ := json.Marshal(map[string]*Problem{"error": problemOf(filterError(s.x.sees, err), s.x.requestID)}) // a plain struct
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.ctx), WriteIdleMax)
	defer cancel()
	_ = s.conn.Write(ctx, websocket.MessageText, raw) // the client may have gone
}

func (s socket) Context() context.Context { return s.ctx }

func (s socket) Conn() *websocket.Conn { return s.conn }

func (s socket) AdmitNew(o api.Object) error {
	x := s.x
	res := x.s.resources[x.kind.Name]
	input.Normalize(o)
	raw, err := json.Marshal(o)
	if err != nil {
		return err
	}
	entry, _, err := x.putEntry(res, raw, x.settle(res.kind(), "", x.tenant, func(*api.Meta) error { return nil }))
	if err != nil {
		return err
	}
	if err := x.askFresh(func() error { return x.mayMake(o.Head().Name, draftOf(o.Head())) }); err != nil {
		return err
	}
	return x.mayReach(&entry)
}

func (s socket) NewSecret(name, description string, value []byte) (fsm.Entry, error) {
	x := s.x
	verb := x.verb(authz.Create)
	if err := x.alsoMay(verb, api.KindSecret, x.tenant, name); err != nil {
		return fsm.Entry{}, err
	}
	sealed := fsm.SecretStore{Ciphertext: []byte("?"), DataKey: []byte("?"), KeyID: "?"}
	if verb != authz.Plan {
		if x.s.cfg.Secrets == nil {
			return fsm.Entry{}, api.Errorf(api.CodeUnavailable, "this node cannot encrypt secrets")
		}
		ctx, cancel := context.WithTimeout(s.ctx, ProposeTimeout)
		defer cancel()
		var err error
		sealed, err = x.s.cfg.Secrets.Seal(ctx, api.Key(x.tenant, name), rand.Text(), value)
		if err != nil {
			return fsm.Entry{}, err
		}
	}
	sealed.Tenant = x.tenant
	sealed.Name = name
	sealed.SizeBytes = int64(len(value))
	sealed.Description = description
	sealed.New = true
	return fsm.StoreSecret.Entry(sealed), nil
}

func (s socket) Plan(entries ...fsm.Entry) ([]api.Note, *fsm.View, error) {
	x := s.x
	state := x.s.cfg.Cluster.State().Copy()
	plan, after, err := state.Plan(x.stamped(slices.Clone(entries)))
	if err != nil {
		return nil, nil, x.unlessSeen(err)
	}
	if err := notePlan(x, state, plan, after, entries); err != nil {
		return nil, nil, err
	}
	return plan.NoteDetails, after, nil
}

func (s socket) Place(view *fsm.View, vm *api.VM) api.Decision {
	started := *vm
	started.Power = api.PowerOn
	if placed := s.x.s.cfg.Placements(view, []*api.VM{&started}); len(placed) > 0 {
		return placed[0].Decision
	}
	return api.Decision{}
}

func (s socket) Commit(entry fsm.Entry) (fsm.Outcome, error) {
	if s.x.verb(authz.Create) == authz.Plan {
		return fsm.Outcome{}, api.Errorf(api.CodeForbidden, "a plan cannot change anything")
	}
	entry.RequestID = rand.Text()
	out, err := s.x.propose(entry)
	l := s.x.lasting // propose has paused it, and this request goes on
	l.mu.Lock()
	l.rests = time.Time{}
	l.timer.Reset(lastingCheckInterval)
	l.mu.Unlock()
	return out, s.x.unlessSeen(err)
}
