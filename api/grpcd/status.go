package grpcd

import (
	"encoding/base64"
	"encoding/json"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"google.golang.org/genproto/googleapis/rpc/errdetails"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/protoadapt"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/debvisor/debvisor/api"
	debvisorv1 "github.com/debvisor/debvisor/api/rpc/debvisor/v1"
)

// detailBytesMax is how long the details of a status may be: they travel in a
// header, and many clients take 8 KiB of those.
const detailBytesMax = 4 << 10

// errTooLong is why a call was ended that lasted too long.
var errTooLong = api.Errorf(api.CodeUnavailable, "the call reached this node's time limit").Do("try again")

// codeOf maps a code to gRPC's.
func codeOf(code api.Code) codes.Code {
	switch code {
	case api.CodeInvalid:
		return codes.InvalidArgument
	case api.CodeNotFound:
		return codes.NotFound
	case api.CodeConflict:
		return codes.FailedPrecondition
	case api.CodeForbidden:
		return codes.PermissionDenied
	case api.CodeUnauthenticated:
		return codes.Unauthenticated
	case api.CodeLimit:
		return codes.ResourceExhausted
	case api.CodeNoLeader, api.CodeUnavailable:
		return codes.Unavailable
	case api.CodeUnknown:
		return codes.DeadlineExceeded // it may have happened all the same
	case api.CodeGone:
		return codes.OutOfRange
	}
	return codes.Internal
}

// statusOf is an error as a status: with the whole error as a detail, and what
// gRPC clients know by themselves. Of what is too long for a header as much is kept
// as fits.
func statusOf(e *api.Error) *status.Status {
	for kept := len(e.Details); kept > 0; kept = kept * 3 / 4 {
		if st := detailed(firstDetails(e, kept)); st != nil {
			return st
		}
	}
	short := *e
	short.Details = nil
	if st := detailed(&short); st != nil {
		return st
	}
	short.Message, short.Allowed = api.CleanText(e.Message, api.TextLengthMax), api.CleanText(e.Allowed, api.TextLengthMax)
	st := status.New(codeOf(e.Code), short.Error())
	whole, err := st.WithDetails(errorDetail(&short))
	if err != nil {
		return st
	}
	return whole
}

// firstDetails is an error with so many of its details, and how many there are besides.
func firstDetails(e *api.Error, kept int) *api.Error {
	if kept == len(e.Details) {
		return e
	}
	short := *e
	short.Details = append(slices.Clone(e.Details[:kept]), api.Errorf(e.Code, "and %d more", len(e.Details)-kept))
	return &short
}

// detailed is a status with everything that an error says; nil: it is too long.
func detailed(e *api.Error) *status.Status {
	details := []protoadapt.MessageV1{protoadapt.MessageV1Of(errorDetail(e))}
	if fields := violations(e); len(fields) > 0 {
		details = append(details, protoadapt.MessageV1Of(&errdetails.BadRequest{FieldViolations: fields}))
	}
	if e.RetryAfter > 0 {
		details = append(details, protoadapt.MessageV1Of(&errdetails.RetryInfo{RetryDelay: durationpb.New(time.Duration(e.RetryAfter) * time.Second)}))
	}
	st, err := status.New(codeOf(e.Code), e.Error()).WithDetails(details...)
	if err != nil || proto.Size(st.Proto()) > detailBytesMax {
		return nil
	}
	return st
}

func errorDetail(e *api.Error) *debvisorv1.Error {
	out := &debvisorv1.Error{Code: string(e.Code), Message: e.Message, Kind: e.Kind, Key: e.Key, Field: e.Field, Allowed: e.Allowed,
		Next: e.Next, RetryAfter: int32(min(e.RetryAfter, 1<<30)), RequestId: e.RequestID, Objects: e.Objects,
		Hint: e.Hint, MessageHint: e.MessageHint}
	if c := e.Command; c != nil {
		out.Command = &debvisorv1.AdviceParts{Words: c.Words, Tenant: c.Tenant}
	}
	if o := e.Override; o != nil {
		out.Override = &debvisorv1.Override{Option: o.Option, Hint: o.Hint}
	}
	for _, d := range e.Details {
		out.Details = append(out.Details, errorDetail(d))
	}
	return out
}

func violations(e *api.Error) []*errdetails.BadRequest_FieldViolation {
	var all []*errdetails.BadRequest_FieldViolation
	for _, each := range append([]*api.Error{e}, e.Details...) {
		if each.Field == "" || each.Code != api.CodeInvalid {
			continue
		}
		text := each.Message
		if each.Allowed != "" {
			text += " (allowed: " + each.Allowed + ")"
		}
		all = append(all, &errdetails.BadRequest_FieldViolation{Field: each.Field, Description: text})
	}
	return all
}

// problemOf reads an error of the HTTP API. One that is none, which a handler
// that panicked leaves behind, is an internal error.
func problemOf(a *answer) *api.Error {
	var p struct {
		api.Error
		Status int `json:"status"`
	}
	if json.Unmarshal(a.body.Bytes(), &p) != nil || p.Code == "" {
		return api.Errorf(api.CodeInternal, "internal error").Do("look for the request ID in the node's log")
	}
	e := p.Error
	if e.RetryAfter == 0 {
		if seconds, err := strconv.Atoi(a.header.Get("Retry-After")); err == nil && a.status == http.StatusTooManyRequests {
			e.RetryAfter = seconds
		}
	}
	return &e
}

// refuse answers a call that grpc is not asked about.
func refuse(w http.ResponseWriter, err error) {
	e := api.AsError(err)
	h := w.Header()
	h.Set("Content-Type", "application/grpc")
	h.Set("Grpc-Status", strconv.Itoa(int(codeOf(e.Code))))
	h.Set("Grpc-Message", url.PathEscape(e.Error()))
	if raw, err := proto.Marshal(statusOf(e).Proto()); err == nil {
		h.Set("Grpc-Status-Details-Bin", base64.RawStdEncoding.EncodeToString(raw))
	}
	w.WriteHeader(http.StatusOK)
}
