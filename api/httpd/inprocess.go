package httpd

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"time"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/service"
)

// observerName is not a valid name of a user or key.
const observerName = "the cluster"

// Observer implements service.Delegator, for the daemon.
func (s *Server) Observer(ctx context.Context, view *fsm.View) service.Caller {
	x := s.withoutRequest(principal{name: observerName, by: "control", roles: []string{api.RoleAdmin}, factor: true}, view)
	x.r = x.r.WithContext(ctx)
	return caller{x}
}

// ActAs implements service.Delegator, for the daemon.
func (s *Server) ActAs(ctx context.Context, view *fsm.View, as api.RunAs) service.Caller {
	who, ok := principalOfOwner(view, &api.Owner{Principal: as.Principal, PrincipalID: as.PrincipalID}, s.cfg.Cluster.Time())
	if !ok {
		return nil
	}
	x := s.withoutRequest(who, view)
	x.r = x.r.WithContext(ctx)
	if address, err := netip.ParseAddr(as.Address); err == nil { // an approver, not an owner
		x.address = address
		x.who.factor = as.MFA
	}
	return caller{x}
}

func (c caller) RunAs() api.RunAs {
	as := api.RunAs{Principal: c.x.who.by, PrincipalID: fsm.PrincipalID(c.x.s.cfg.Cluster.State().Read(), c.x.who.by), MFA: c.x.who.factor}
	if address := c.x.peer(); address.IsValid() {
		as.Address = address.String()
	}
	return as
}

func (c caller) Send(call service.Call, answer any) error {
	if c.x.who.name == observerName && call.Method != http.MethodGet {
		return api.Errorf(api.CodeForbidden, "a change needs the permissions of a user or an API key")
	}
	_, err := c.serve(call, url.Values{}, answer, nil)
	return err
}

func (c caller) Preview(call service.Call) (*service.Preview, error) {
	var preview service.Preview
	call.RequestID = ""
	x, err := c.serve(call, url.Values{"plan": {"true"}}, &preview.Plan, nil)
	if err != nil {
		return nil, err
	}
	preview.Denied = x.barred
	return &preview, nil
}

// serve passes a call to the router, as a request of the caller who is already authenticated.
func (c caller) serve(call service.Call, query url.Values, answer any, joint *jointPlan) (x *exchange, err error) {
	maps.Copy(query, call.Query)
	if call.Tenant != "" {
		query.Set("tenant", call.Tenant)
	}
	var body []byte
	if call.Body != nil {
		if body, err = json.Marshal(call.Body); err != nil {
			return nil, err
		}
	}
	response := &bufferedResponse{header: http.Header{}}
	x = &exchange{s: c.x.s, w: &recorder{ResponseWriter: response}, began: time.Now(), inProcess: true, joint: joint,
		who: c.x.who, address: c.x.peer(), requestID: cmp.Or(call.RequestID, rand.Text()),
		consented: call.AcceptDataLoss || c.x.acceptsLoss()}
	target := url.URL{Path: call.Path, RawQuery: query.Encode()}
	x.r, err = http.NewRequestWithContext(context.WithValue(c.x.ctx(), exchangeKey{}, x), call.Method, target.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	x.r.Header.Set("Content-Type", "application/json")
	if call.IfMatch != "" {
		x.r.Header.Set("If-Match", call.IfMatch)
	}
	defer x.holdNoMoreThan(0)
	defer func() {
		if caught := recover(); caught != nil { // no HTTP server is there to catch it
			if caught != http.ErrAbortHandler { //nolint:errorlint // panics compare by identity
				x.s.panics().Note(caught)
			}
			err = fmt.Errorf("%s %s was aborted: %v", call.Method, call.Path, caught)
		}
	}()
	x.s.router.ServeHTTP(x.w, x.r)
	return x, response.decode(x.w.status, answer)
}

// bufferedResponse keeps the response to a call.
type bufferedResponse struct {
	bytes.Buffer
	header http.Header
}

// Header implements http.ResponseWriter.
func (r *bufferedResponse) Header() http.Header { return r.header }

// WriteHeader implements http.ResponseWriter. The recorder keeps the status.
func (*bufferedResponse) WriteHeader(int) {}

func (r *bufferedResponse) decode(status int, answer any) error {
	if status >= http.StatusBadRequest {
		refusal := &api.Error{}
		if err := json.Unmarshal(r.Bytes(), refusal); err != nil {
			return err
		}
		return refusal
	}
	if answer == nil {
		return nil
	}
	return json.Unmarshal(r.Bytes(), answer)
}

func (r serviceRequest) Commit(entry fsm.Entry) (fsm.Outcome, error) { return r.x.propose(entry) }
