package api

import (
	"errors"
	"fmt"
	"regexp"
	"strings"
	"time"
)

// Code tells a client what kind of failure it met. Codes are part of the API.
type Code string

// The codes that a client can act on; any other failure is CodeInternal.
const (
	CodeInvalid         Code = "invalid"         // the request is invalid: fix the named field
	CodeNotFound        Code = "not_found"       // the object does not exist, or you may not see it
	CodeConflict        Code = "conflict"        // the object has changed or already exists: reload it
	CodeForbidden       Code = "forbidden"       // permission denied
	CodeUnauthenticated Code = "unauthenticated" // no valid credentials
	CodeLimit           Code = "limit"           // a named limit is reached
	CodeNoLeader        Code = "no_leader"       // the cluster has no leader: retry
	CodeUnknown         Code = "unknown"         // the outcome is unknown: retry with the same request ID
	CodeUnavailable     Code = "unavailable"     // this node cannot serve it now
	CodeGone            Code = "gone"            // the requested history is older than the retention period
	CodeInternal        Code = "internal"        // a bug or a host failure; logged with the request ID
)

// Error describes a failed request. Fields that do not apply are empty.
type Error struct {
	Code    Code     `json:"code"`
	Message string   `json:"message"`          // what is wrong, in one sentence
	Kind    string   `json:"kind,omitzero"`    // the object's kind
	Key     string   `json:"key,omitzero"`     // the object's key
	Field   string   `json:"field,omitzero"`   // the field, as in JSON: "disks[0].size_bytes"
	Allowed string   `json:"allowed,omitzero"` // the accepted values
	Next    string   `json:"next,omitzero"`    // the suggested next step
	Details []*Error `json:"details,omitzero"` // the individual errors, if there are several

	Override *Override `json:"override,omitzero" since:"5"` // the option of the request that avoids this refusal
	Objects  []string  `json:"objects,omitzero" since:"5"`  // KIND/KEY of other objects that the texts name

	Command *AdviceParts `json:"command,omitzero" since:"5"` // the command in the next step, if it is known as data

	// These are for a client with its own controls. They are absent if the texts name no command and no flag.
	Hint        string `json:"hint,omitzero" since:"6"`         // the next step without commands and flags; absent if it is only a command
	MessageHint string `json:"message_hint,omitzero" since:"6"` // the message and the accepted values, without commands and flags

	RetryAfter int `json:"retry_after,omitzero"` // seconds to wait before a retry; 0: unknown

	RequestID string `json:"request_id,omitzero"` // ID of the failed request; set only in responses to clients
}

// Override lets a client offer its own control where the next step of a refusal names a flag of the CLI.
type Override struct {
	Option string `json:"option"` // parameter or field of the request, e.g. force
	Hint   string `json:"hint"`   // the next step, without flags and without the names of the error's objects
}

// Error renders one line: object, field, message, what is allowed, next step.
func (e *Error) Error() string { return e.line("/") }

// Display is Error for people: it is reworded, and has no slash after a kind without a key. Apply must not store it.
func (e *Error) Display() string { return e.Reworded().line("") }

func (e *Error) line(noKey string) string {
	var b strings.Builder
	if e.Kind != "" && e.Key == "" {
		b.WriteString(e.Kind + noKey + ": ")
	} else if e.Key != "" {
		fmt.Fprintf(&b, "%s/%s: ", e.Kind, e.Key)
	}
	if e.Field != "" {
		fmt.Fprintf(&b, "%s: ", e.Field)
	}
	b.WriteString(e.Message)
	if e.Allowed != "" {
		fmt.Fprintf(&b, " (allowed: %s)", e.Allowed)
	}
	if e.Next != "" {
		fmt.Fprintf(&b, "; %s", e.Next)
	}
	for _, d := range e.Details {
		b.WriteString("\n  " + d.line(noKey))
	}
	return b.String()
}

// Where names the object and the field that the error is about, as
// "vm/default/web cpus". It has no wording in it.
func (e *Error) Where() string {
	where := e.Field
	if e.Kind != "" || e.Key != "" {
		where = strings.TrimSpace(e.Kind + "/" + e.Key + " " + e.Field)
	}
	return where
}

// Is makes errors.Is(err, &Error{Code: c}) match by code alone.
func (e *Error) Is(target error) bool {
	t, ok := target.(*Error)
	return ok && t.Code == e.Code && t.Message == ""
}

// Errorf makes an error with a code and a message.
func Errorf(code Code, format string, args ...any) *Error {
	writeSpans(args)
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// writeSpans has time spans written as in files, and not as Go does.
func writeSpans(args []any) {
	for i, arg := range args {
		if span, ok := arg.(time.Duration); ok {
			args[i] = TimeSpan(span)
		}
	}
}

// Invalid makes the error for one bad field.
func Invalid(field, format string, args ...any) *Error {
	writeSpans(args)
	return &Error{Code: CodeInvalid, Field: field, Message: fmt.Sprintf(format, args...)}
}

// Allow adds what would have been accepted.
func (e *Error) Allow(format string, args ...any) *Error {
	writeSpans(args)
	e.Allowed = fmt.Sprintf(format, args...)
	return e
}

// Do adds the next step. An argument with the method Parts() *AdviceParts also becomes its Command.
//
// The format marks what only makes sense in a terminal as [[TEXT]], or as [[TEXT|WORDS]]. Next has the TEXT, whose only verb is %s.
// Hint has the WORDS, which have no verb. Apply uses neither marks nor such arguments.
func (e *Error) Do(format string, args ...any) *Error {
	writeSpans(args)
	e.Hint = ""
	if strings.Contains(format, "[[") {
		e.Next = fmt.Sprintf(terminalMark.ReplaceAllString(format, "$1"), args...)
		e.Hint = fmt.Sprintf(terminalMark.ReplaceAllStringFunc(format, markInWords), args...)
	} else {
		e.Next = fmt.Sprintf(format, args...)
	}
	e.Command = nil
	for _, arg := range args {
		if command, ok := arg.(interface{ Parts() *AdviceParts }); ok {
			e.Command = command.Parts()
		}
	}
	return e
}

var terminalMark = regexp.MustCompile(`\[\[(.*?)(?:\|(.*?))?\]\]`)

// markInWords returns a format that consumes the arguments of a mark without printing them.
func markInWords(mark string) string {
	parts := terminalMark.FindStringSubmatch(mark)
	return strings.Repeat("%.0s", strings.Count(parts[1], "%s")) + parts[2]
}

// Unless adds the option of the request that avoids the refusal.
func (e *Error) Unless(option, hint string) *Error {
	e.Override = &Override{Option: option, Hint: hint}
	return e
}

// Naming records an object that the texts name although the request did not, so that the API can hide it. It ignores an empty key.
func (e *Error) Naming(kind, key string) *Error {
	if key != "" {
		e.Objects = append(e.Objects, kind+"/"+key)
	}
	return e
}

// At names the field that the error is about.
func (e *Error) At(field string) *Error {
	e.Field = field
	return e
}

// On names the object that the error is about.
func (e *Error) On(kind, key string) *Error {
	e.Kind, e.Key = kind, key
	return e
}

// OnMissing names the object unless the error names one already.
func (e *Error) OnMissing(kind, key string) *Error {
	if e.Kind == "" {
		return e.On(kind, key)
	}
	return e
}

// NextStepOf is the next step that an error or one of its causes names; empty: none does. An error that is no *Error can name one
// with the method NextStep() string.
func NextStepOf(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return CleanText(e.Next, TextLengthMax)
	}
	var own interface{ NextStep() string }
	if errors.As(err, &own) {
		return CleanText(own.NextStep(), TextLengthMax)
	}
	return ""
}

// CodeOf is the code of err: CodeInternal when err carries none, and the empty
// code for nil.
func CodeOf(err error) Code {
	if err == nil {
		return ""
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return CodeInternal
}

// AsError returns err as an *Error. A failure without a code becomes
// CodeInternal with a message that reveals nothing; the caller logs the cause.
func AsError(err error) *Error {
	if err == nil {
		return nil
	}
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	return &Error{Code: CodeInternal, Message: "internal error", Next: "look for the request ID in the node's log"}
}

// problems collects what is wrong with an object, so that a user sees all of
// it at once. At most problemsMax are kept.
type problems struct {
	list               []*Error
	clusterSecretsOnly bool // as before VersionExternalSecrets
	bucketLocksOnly    bool // as before cluster version 5
	plainSharesOnly    bool // likewise
	linuxNamesOnly     bool // as before cluster version 6
}

const problemsMax = 20

func (p *problems) add(field, format string, args ...any) *Error {
	e := Invalid(field, format, args...)
	if len(p.list) < problemsMax {
		p.list = append(p.list, e)
	}
	return e
}

func (p *problems) addErr(err *Error) {
	if err != nil && len(p.list) < problemsMax {
		p.list = append(p.list, err)
	}
}

func (p *problems) err() error {
	switch len(p.list) {
	case 0:
		return nil
	case 1:
		return p.list[0]
	}
	return &Error{Code: CodeInvalid, Message: fmt.Sprintf("%d fields are wrong", len(p.list)), Details: p.list}
}
