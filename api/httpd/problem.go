package httpd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"strconv"
	"strings"

	"github.com/danielgtaylor/huma/v2"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/advicetenant"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// Problem is an error as RFC 9457 has it, with the fields of api.Error.
type Problem struct {
	Type   string `json:"type" doc:"urn:debvisor:error:CODE"`
	Title  string `json:"title" doc:"HTTP status text"`
	Status int    `json:"status" doc:"the HTTP status"`
	Detail string `json:"detail" doc:"the complete error as one human-readable line"`

	Code      api.Code     `json:"code" doc:"stable error code"`
	Message   string       `json:"message" doc:"error message"`
	Kind      string       `json:"kind,omitzero" doc:"kind of the object"`
	Key       string       `json:"key,omitzero" doc:"key of the object"`
	Field     string       `json:"field,omitzero" doc:"the invalid field"`
	Allowed   string       `json:"allowed,omitzero" doc:"accepted values"`
	Next      string       `json:"next,omitzero" doc:"suggested next step"`
	Details   []*api.Error `json:"details,omitzero" doc:"individual errors, if there are several"`
	RequestID string       `json:"request_id"`
	Reasons   []string     `json:"reasons,omitzero" doc:"why the node is not ready"`

	Override *api.Override `json:"override,omitzero" doc:"the option of the request that avoids this refusal"`
	Objects  []string      `json:"objects,omitzero" doc:"KIND/KEY of other objects that the texts name"`

	Command *api.AdviceParts `json:"command,omitzero" doc:"the command in the next step, if it is known as data"`

	Hint        string `json:"hint,omitzero" doc:"the next step without commands and flags; absent if it has none, or is only a command"`
	MessageHint string `json:"message_hint,omitzero" doc:"the message and the accepted values without commands and flags, if they have any"`

	RetryAfter int `json:"retry_after,omitzero" doc:"seconds to wait before retrying"`
}

// statusError carries a status that does not follow from the code.
type statusError struct {
	status int
	err    *api.Error
}

func (e *statusError) Error() string { return e.err.Error() }
func (e *statusError) Unwrap() error { return e.err }

func withStatus(status int, err *api.Error) error { return &statusError{status, err} }

// statusOf maps a code to a status.
func statusOf(err *api.Error) int {
	switch err.Code {
	case api.CodeInvalid:
		if err.Field == "request_id" { // it was used for another change; a malformed one is refused as a header
			return http.StatusUnprocessableEntity
		}
		return http.StatusBadRequest
	case api.CodeNotFound:
		return http.StatusNotFound
	case api.CodeConflict, api.CodeLimit:
		return http.StatusConflict
	case api.CodeForbidden:
		return http.StatusForbidden
	case api.CodeUnauthenticated:
		return http.StatusUnauthorized
	case api.CodeNoLeader, api.CodeUnavailable:
		return http.StatusServiceUnavailable
	case api.CodeUnknown:
		return http.StatusGatewayTimeout
	case api.CodeGone:
		return http.StatusGone
	}
	return http.StatusInternalServerError
}

func problemOf(err error, requestID string) *Problem {
	e := api.AsError(err)
	status := statusOf(e)
	var s *statusError
	if errors.As(err, &s) {
		status, e = s.status, s.err
	}
	detail := e.Display()
	e = withHints(e.Reworded())
	return &Problem{Type: "urn:debvisor:error:" + string(e.Code), Title: http.StatusText(status), Status: status, Detail: detail,
		Code: e.Code, Message: e.Message, Kind: e.Kind, Key: e.Key, Field: e.Field, Allowed: e.Allowed, Next: e.Next,
		Details: e.Details, RequestID: requestID, RetryAfter: e.RetryAfter, Override: e.Override, Objects: e.Objects, Command: e.Command,
		Hint: e.Hint, MessageHint: e.MessageHint}
}

// withHints completes a copy of an error that is only text, as those of Apply and of tasks are.
func withHints(stored *api.Error) *api.Error {
	e := *stored
	if e.Hint == "" {
		step := cmdline.Stored(e.Next)
		e.Hint = step.Hint
		e.Command = cmp.Or(e.Command, step.Command)
	}
	e.MessageHint = cmdline.Stored((&api.Error{Message: e.Message, Allowed: e.Allowed}).Error()).Hint
	if sizes, ok := strings.CutSuffix(e.Allowed, "; a number without a unit means bytes"); ok { // a form has a menu of units
		e.MessageHint = "Enter " + sizes + "."
	}
	e.Details = nil
	for _, detail := range stored.Details {
		e.Details = append(e.Details, withHints(detail))
	}
	return &e
}

// fail answers with a problem. Once an answer has begun, it breaks the
// connection instead, so that nobody takes the part for the whole. The journal keeps
// refusals either way.
func (x *exchange) fail(err error) {
	if err == nil {
		return
	}
	err = filterError(x.sees, err)
	if x.w.status != 0 {
		if !errors.Is(context.Cause(x.ctx()), context.Canceled) { // else the client has gone
			x.s.log.Warn("response interrupted", "request_id", x.requestID, "path", x.r.URL.Path, "error", err)
		}
		x.noteRefused(err)
		panic(http.ErrAbortHandler)
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		err = api.Errorf(api.CodeUnavailable, "the request timed out").Do("try again, or use another node")
	}
	if api.CodeOf(err) == api.CodeInternal {
		x.s.log.Error("request failed", "request_id", x.requestID, "method", x.r.Method, "path", x.r.URL.Path, "error", err)
	}
	x.noteRefused(err)
	p := problemOf(err, x.requestID)
	for _, tenant := range []string{advicetenant.Of(api.AsError(err)), x.tenant} {
		p.Next = advicetenant.Add(p.Next, tenant)
		p.Detail = advicetenant.Add(p.Detail, tenant)
		if p.Command != nil && p.Command.Tenant == "" && api.CheckName("tenant", tenant) == nil {
			p.Command = cmdline.Command{Words: p.Command.Words}.In(tenant).Parts()
		}
	}
	x.problem(p)
}

func (x *exchange) problem(p *Problem) {
	if x.ofrepProblem(p) || x.prometheusProblem(p) {
		return
	}
	h := x.w.Header()
	switch p.Status {
	case http.StatusUnauthorized:
		h.Set("WWW-Authenticate", `Bearer realm="debvisor"`)
	case http.StatusServiceUnavailable, http.StatusTooManyRequests:
		h.Set("Retry-After", strconv.Itoa(max(p.RetryAfter, 1)))
	}
	page := signInProblem(x.w, x.r, p)
	if page != nil {
		x.w.WriteHeader(p.Status)
		_, _ = x.w.Write(page)
		return
	}
	body, err := json.Marshal(p)
	if err != nil {
		body = []byte(`{"code":"internal","status":500}`)
	}
	h.Del("ETag")
	h.Set("Content-Type", "application/problem+json")
	h.Set("Content-Length", strconv.Itoa(len(body)))
	x.w.WriteHeader(p.Status)
	_, _ = x.w.Write(body)
}

// transform turns what huma finds wrong with parameters into a problem.
func (s *Server) transform(ctx huma.Context, _ string, v any) (any, error) {
	model, ok := v.(*huma.ErrorModel)
	if !ok {
		return v, nil
	}
	x := exchangeOf(ctx.Context())
	var details []*api.Error
	for _, d := range model.Errors {
		field := d.Location
		for _, prefix := range []string{"query.", "path.", "header."} {
			field = strings.TrimPrefix(field, prefix)
		}
		details = append(details, api.Invalid(field, "%s", d.Message))
	}
	out := api.Errorf(api.CodeInvalid, "%s", model.Detail).Do("see the OpenAPI document at /v1/openapi.json")
	if len(details) == 1 {
		out.Field, out.Message = details[0].Field, details[0].Message
	} else {
		out.Details = details
	}
	problem := problemOf(out, x.requestID)
	page := signInProblem(x.w, x.r, problem)
	if page != nil {
		return page, nil
	}
	return problem, nil
}

// Refuse answers a request with an error, for a node that has no Server yet.
func Refuse(w http.ResponseWriter, err error) {
	p := problemOf(err, "")
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(p.Status)
	_ = json.NewEncoder(w).Encode(p) // the client has gone
}
