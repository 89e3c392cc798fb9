package client

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/debvisor/debvisor/api"
)

// Option changes one call.
type Option func(*call)

// AsPlan makes a change a plan: nothing happens, and into receives what would.
func AsPlan(into *api.Plan) Option {
	return func(c *call) { c.plan = into; c.query.Set("plan", "true") }
}

// WithPreview asks for the plan of a change before the change is sent, and gives review that plan or the reason why there is none.
// If review returns an error, the change is not sent.
func WithPreview(review func(*api.Plan, error) error) Option {
	return func(c *call) { c.review = review }
}

// AcceptDataLoss lets a change permanently destroy data that it does not name, e.g. the backups that new keep rules delete.
func AcceptDataLoss() Option { return func(c *call) { c.header.Set(api.HeaderAcceptDataLoss, "true") } }

// WithRequestID sets the idempotency key of a change, for one that is repeated
// by a later call.
func WithRequestID(id string) Option { return func(c *call) { c.requestID = id } }

// IfRevision refuses a change with CodeConflict unless the object is at that revision.
func IfRevision(modified uint64) Option {
	return func(c *call) { c.header.Set("If-Match", etag(modified)) }
}

// call is one request of the API, over all of its tries.
type call struct {
	method    string
	path      string // below the address, as "/v1/vms"
	query     url.Values
	header    http.Header
	in        any // body, encoded as JSON; nil: none
	out       any // receives the answer; nil: it is dropped
	plan      *api.Plan
	review    func(*api.Plan, error) error
	requestID string
	wait      time.Duration // that the server may take on top
	round     bool          // that a node is silent is an answer, once every address was tried
	once      bool          // it is not sent again after it has reached a node
	hurry     bool          // others may be asked: do not wait long for this one
	reached   atomic.Bool   // the last try had a connection to its node
}

// Answer is what an answer says beside its body.
type Answer struct {
	Status    int
	RequestID string
	Index     uint64 // X-Debvisor-Index
	ETag      string
	Header    http.Header
}

// Call makes any request of the API: path as "/v1/vms/web", in is sent as JSON
// unless nil, out receives the answer unless nil (a *json.RawMessage gets it as
// it is). It blocks until an answer, or until the client's timeout.
func (c *Client) Call(ctx context.Context, method, path string, query url.Values, in, out any, options ...Option) (Answer, error) {
	return c.do(ctx, &call{method: method, path: path, query: query, in: in, out: out}, options...)
}

func (c *Client) do(ctx context.Context, call *call, options ...Option) (Answer, error) {
	if call.query == nil {
		call.query = url.Values{}
	}
	if call.header == nil {
		call.header = http.Header{}
	}
	for _, o := range options {
		o(call)
	}
	if err := c.preview(ctx, call); err != nil {
		return Answer{}, err
	}
	if call.requestID == "" && call.method != http.MethodGet {
		call.requestID = rand.Text()
	}
	var body []byte
	if call.in != nil {
		var err error
		if body, err = json.Marshal(call.in); err != nil {
			return Answer{}, fmt.Errorf("encode request: %w", err)
		}
		call.header.Set("Content-Type", "application/json")
	}
	answer, err := c.try(ctx, call, body)
	if refusal := api.AsError(err); refusal.RefusesDataLoss() && c.cfg.OnDataLoss != nil {
		if err := c.cfg.OnDataLoss(refusal); err != nil {
			return answer, err
		}
		AcceptDataLoss()(call)
		answer, err = c.try(ctx, call, body)
	}
	if err == nil && call.plan != nil && c.cfg.OnPlanned != nil {
		c.cfg.OnPlanned(api.PlanRequest{Method: call.method, Path: call.path + "?" + call.query.Encode(), Body: body,
			IfMatch: call.header.Get("If-Match")})
	}
	if err == nil && call.plan != nil && c.cfg.OnPlan != nil {
		err = c.cfg.OnPlan(call.plan)
	}
	return answer, err
}

// preview asks only one node that can be reached, so that an outage does not delay the change by a second timeout.
func (c *Client) preview(ctx context.Context, change *call) error {
	if change.review == nil || change.plan != nil || change.method == http.MethodGet {
		return nil
	}
	var plan api.Plan
	dryRun := &call{method: change.method, path: change.path, query: maps.Clone(change.query), header: change.header.Clone(),
		in: change.in, once: true}
	_, err := c.do(ctx, dryRun, AsPlan(&plan))
	if err != nil && !dryRun.reached.Load() {
		return err
	}
	return change.review(&plan, err)
}

// try sends the call to one address after the other until one gives a final
// answer or the time is over.
func (c *Client) try(ctx context.Context, call *call, body []byte) (Answer, error) {
	ctx, cancel := context.WithTimeout(ctx, c.cfg.Timeout+call.wait)
	defer cancel()
	first, uncertain, backoff := int(c.last.Load()), false, backoffMin
	began, hopeless, foreign := time.Now(), true, 0
	var last error
	for n := 0; ; n++ {
		at := (first + n) % len(c.addresses)
		call.hurry = n < len(c.addresses) && len(c.addresses) > 1
		c.lastKnown.offer(call, n >= len(c.addresses) || time.Since(began) > c.cfg.Timeout/2)
		answer, err := c.send(ctx, c.addresses[at], call, body)
		if err == nil || !retryable(err) {
			c.last.Store(int64(at))
			if uncertain && notLetIn(err) {
				err = final(err, call.requestID, true)
			}
			return answer, err
		}
		if call.once && call.reached.Load() || c.lastKnown.inUse() && call.method == http.MethodGet {
			return answer, final(err, call.requestID, false)
		}
		if call.method != http.MethodGet && call.plan == nil && call.reached.Load() && mayHaveHappened(err) {
			uncertain = true
		}
		if last == nil || ctx.Err() == nil && (!answered(last) || answered(err)) {
			last = err // what a node said tells more than that another is silent, or that the time is over
		}
		if hopeless = hopeless && (dialFailed(err) || api.CodeOf(err) == api.CodeNoLeader); isForeign(err) {
			foreign++
		}
		if ctx.Err() != nil || foreign == len(c.addresses) || hopeless && time.Since(began) > hopelessMax {
			return answer, final(last, call.requestID, uncertain)
		}
		if (n+1)%len(c.addresses) != 0 {
			continue
		}
		if call.round && answered(last) && api.CodeOf(last) == api.CodeUnavailable && isElsewhere(last) {
			return answer, last
		}
		select {
		case <-time.After(backoff/2 + mathrand.N(backoff/2)): // #nosec G404 -- spreads those who wait, guards nothing
			backoff, foreign = min(2*backoff, backoffMax), 0
		case <-ctx.Done():
			return answer, final(last, call.requestID, uncertain)
		}
	}
}

// isElsewhere reports whether an error is about another node or an OIDC provider, and not about the node that answered.
func isElsewhere(err error) bool {
	kind := api.AsError(err).Kind
	return kind == api.KindNode || kind == api.KindOIDC
}

// answered reports whether a node said this.
func answered(err error) bool {
	var f *failure
	return !errors.As(err, &f)
}

// isForeign reports whether what answered is no node of this cluster: trying
// again changes nothing.
func isForeign(err error) bool {
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &certificate)
}

// dialFailed reports whether nobody listens at the address.
func dialFailed(err error) bool {
	var f *failure
	var op *net.OpError
	return errors.As(err, &f) && errors.As(f.err, &op) && op.Op == "dial"
}

// retryable reports whether another try, perhaps elsewhere, may succeed.
func retryable(err error) bool {
	var f *failure
	if errors.As(err, &f) {
		return true
	}
	switch api.CodeOf(err) {
	case api.CodeNoLeader, api.CodeUnknown:
		return true
	case api.CodeUnavailable:
		// The leader has tried every server of a directory. Retries would use up the rate limit that local users share.
		return api.AsError(err).Kind != api.KindLDAP
	}
	return false
}

// mayHaveHappened reports whether a change may have reached the cluster
// although its answer did not reach us.
func mayHaveHappened(err error) bool {
	var f *failure
	return errors.As(err, &f) || api.CodeOf(err) == api.CodeUnknown
}

// notLetIn reports whether a node refused a try before it looked whether an
// earlier one was carried out: that may have been let in, with a key that was
// revoked since.
func notLetIn(err error) bool {
	switch api.CodeOf(err) {
	case api.CodeUnauthenticated, api.CodeForbidden:
		return true
	case api.CodeLimit:
		return api.AsError(err).RetryAfter > 0 // too many requests, not too many objects
	}
	return false
}

func (c *Client) request(ctx context.Context, address string, call *call, body io.Reader) (*http.Request, error) {
	target := address + call.path
	if len(call.query) > 0 {
		target += "?" + call.query.Encode()
	}
	req, err := http.NewRequestWithContext(ctx, call.method, target, body)
	if err != nil {
		return nil, api.Errorf(api.CodeInvalid, "cannot build the request: %v", err)
	}
	for k, v := range call.header {
		req.Header[k] = v
	}
	req.Header.Set("User-Agent", c.cfg.Agent)
	if c.cfg.Key != "" {
		req.Header.Set("Authorization", "Bearer "+c.cfg.Key)
	}
	if call.requestID != "" {
		req.Header.Set("Idempotency-Key", call.requestID)
	}
	return req, nil
}

func (c *Client) send(ctx context.Context, address string, call *call, body []byte) (Answer, error) {
	var reader io.Reader
	if call.in != nil {
		reader = bytes.NewReader(body)
	}
	call.reached.Store(false)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	giveUp := func(after time.Duration) *time.Timer {
		return time.AfterFunc(after, func() {
			if !c.plansOn(ctx, address, call) {
				cancel(&failure{fmt.Errorf("did not respond within %v", after), address})
			}
		})
	}
	limit, connect, handshake := attemptMax+call.wait, attemptMax+call.wait, attemptMax+call.wait
	if call.hurry {
		limit, connect, handshake = attemptFirst+call.wait, connectFirst, handshakeFirst
	}
	patience, silence, frozen := giveUp(limit), giveUp(connect), giveUp(handshake)
	resp, err := c.open(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		GotConn:           func(httptrace.GotConnInfo) { silence.Stop(); frozen.Stop(); call.reached.Store(true) },
		TLSHandshakeStart: func() { silence.Stop() },
	}), address, call, reader)
	patience.Stop()
	silence.Stop()
	frozen.Stop()
	if givenUp, ok := errors.AsType[*failure](context.Cause(ctx)); ok && err != nil {
		return Answer{}, givenUp
	}
	if err != nil {
		return Answer{}, err
	}
	defer drain(resp.Body)
	answer := answerOf(resp)
	into := call.out
	if call.plan != nil {
		into = call.plan
	}
	if into == nil || resp.StatusCode == http.StatusNoContent || resp.StatusCode == http.StatusNotModified {
		return answer, nil
	}
	raw, err := io.ReadAll(io.LimitReader(resp.Body, AnswerBytesMax+1))
	if err != nil {
		return answer, &failure{err, address}
	}
	if len(raw) > AnswerBytesMax {
		return answer, api.Errorf(api.CodeLimit, "the response is larger than %s", api.FormatSize(AnswerBytesMax)).
			Do("request smaller pages with limit")
	}
	if err := json.Unmarshal(raw, into); err != nil {
		return answer, fmt.Errorf("decode the response of %s: %w", call.path, err)
	}
	return answer, nil
}

// open sends the call once and returns an answer whose status says success.
func (c *Client) open(ctx context.Context, address string, call *call, body io.Reader) (*http.Response, error) {
	req, err := c.request(ctx, address, call, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, &failure{err, address}
	}
	if at, err := time.Parse(time.RFC3339, resp.Header.Get("X-Debvisor-Time")); err == nil && c.cfg.OnTime != nil {
		c.cfg.OnTime(at)
	}
	c.lastKnown.note(resp)
	if resp.StatusCode < 400 {
		return resp, nil
	}
	defer drain(resp.Body)
	return nil, problem(resp, address)
}

// problem reads the error of an answer.
func problem(resp *http.Response, address string) error {
	raw, err := io.ReadAll(io.LimitReader(resp.Body, problemBytesMax))
	if err != nil {
		return &failure{err, address}
	}
	out := &api.Error{}
	if !strings.HasPrefix(resp.Header.Get("Content-Type"), "application/problem+json") || json.Unmarshal(raw, out) != nil || out.Code == "" {
		// No node wrote this: a proxy, or another program on that port.
		out = api.Errorf(codeOfStatus(resp.StatusCode), "%s returned %s", address, resp.Status).
			Do("check that the address is a node of the cluster")
	}
	if out.RequestID == "" {
		out.RequestID = resp.Header.Get("X-Request-Id")
	}
	return out
}

func codeOfStatus(status int) api.Code {
	switch status {
	case http.StatusUnauthorized:
		return api.CodeUnauthenticated
	case http.StatusForbidden:
		return api.CodeForbidden
	case http.StatusNotFound:
		return api.CodeNotFound
	case http.StatusBadGateway, http.StatusServiceUnavailable:
		return api.CodeUnavailable
	case http.StatusGatewayTimeout:
		return api.CodeUnknown
	}
	return api.CodeInternal
}

func answerOf(resp *http.Response) Answer {
	index, _ := strconv.ParseUint(resp.Header.Get("X-Debvisor-Index"), 10, 64)
	return Answer{Status: resp.StatusCode, RequestID: resp.Header.Get("X-Request-Id"), Index: index, ETag: resp.Header.Get("ETag"), Header: resp.Header}
}

func dialer() *net.Dialer { return &net.Dialer{Timeout: dialTimeout, KeepAlive: 15 * time.Second} }
