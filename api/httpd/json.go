package httpd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/debvisor/debvisor/api"
)

// body reads the JSON body of the request strictly. None at all is nil.
func (x *exchange) body() ([]byte, error) {
	limit := x.route.bytes
	if x.r.ContentLength == 0 {
		return nil, nil
	}
	if x.r.ContentLength > limit {
		return nil, tooLarge(limit)
	}
	media, params, err := mime.ParseMediaType(x.r.Header.Get("Content-Type"))
	if media == mergePatchMedia && x.r.Method == http.MethodPatch {
		media = "application/json"
	}
	if charset := params["charset"]; err != nil || media != "application/json" || charset != "" && !strings.EqualFold(charset, "utf-8") {
		return nil, withStatus(http.StatusUnsupportedMediaType, api.Invalid("Content-Type", "invalid value %.100q",
			x.r.Header.Get("Content-Type")).Allow("application/json"))
	}
	_ = http.NewResponseController(x.w).SetReadDeadline(time.Now().Add(BodyTimeout))
	defer func() { _ = http.NewResponseController(x.w).SetReadDeadline(time.Time{}) }()
	began := time.Now()
	raw, err := io.ReadAll(arriving{http.MaxBytesReader(x.w, x.r.Body, limit), x})
	x.receiving += time.Since(began)
	var over *http.MaxBytesError
	var full *statusError
	switch {
	case errors.As(err, &full):
		return nil, err
	case errors.As(err, &over):
		return nil, tooLarge(limit)
	case err != nil:
		return nil, withStatus(http.StatusRequestTimeout, api.Errorf(api.CodeInvalid, "the body was not fully received within %v", BodyTimeout))
	}
	if raw = bytes.TrimPrefix(raw, []byte(api.ByteOrderMark)); len(raw) == 0 { // RFC 8259, section 8.1
		return nil, nil
	}
	if err := CheckJSON(raw); err != nil {
		return nil, err
	}
	if limit > ObjectBytesMax {
		return raw, nil // an apply: its operations are decoded one by one
	}
	return raw, x.holdObject(raw)
}

func tooLarge(limit int64) error {
	return withStatus(http.StatusRequestEntityTooLarge, api.Errorf(api.CodeLimit, "the body is too large").Allow("at most %d bytes on this route", limit))
}

// decode reads the body into v. A missing body is refused.
func (x *exchange) decode(v any) error {
	raw, err := x.body()
	if err != nil {
		return err
	}
	if raw == nil {
		return api.Errorf(api.CodeInvalid, "the body is missing").Allow("a JSON object")
	}
	return decodeStrict(raw, v)
}

// decodeOptional is decode, but a missing body leaves v as it is.
func (x *exchange) decodeOptional(v any) error {
	raw, err := x.body()
	if err != nil || raw == nil {
		return err
	}
	return decodeStrict(raw, v)
}

// decodeStrict decodes what CheckJSON has passed, and refuses unknown fields.
func decodeStrict(raw []byte, v any) error {
	d := json.NewDecoder(bytes.NewReader(raw))
	d.DisallowUnknownFields()
	err := d.Decode(v)
	if err == nil {
		return nil
	}
	var wrong *json.UnmarshalTypeError
	if errors.As(err, &wrong) {
		return api.Invalid(wrong.Field, "cannot be a JSON %s", wrong.Value).Allow("%s", wrong.Type.String())
	}
	if name, ok := strings.CutPrefix(err.Error(), `json: unknown field "`); ok {
		return api.Invalid(strings.TrimSuffix(name, `"`), "unknown field").Do("see /v1/openapi.json for the valid fields")
	}
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return api.Errorf(api.CodeInvalid, "cannot parse the body: %s", strings.TrimPrefix(err.Error(), "json: "))
}

// CheckJSON refuses a body that two decoders could read differently: duplicate
// keys, keys that differ in case only or have capitals at all (no field of
// this API has any; see userKeyed for maps), text that is not UTF-8, data after the value, and
// nesting beyond JSONDepthMax. The errors are *api.Error.
func CheckJSON(raw []byte) error {
	if !utf8.Valid(raw) {
		return api.Errorf(api.CodeInvalid, "the body is not valid UTF-8")
	}
	if json.Valid(raw) && plain(raw) {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(raw))
	d.UseNumber()
	var open []*level
	for {
		token, err := d.Token()
		if errors.Is(err, io.EOF) && len(open) == 0 {
			return api.Errorf(api.CodeInvalid, "the body is empty").Allow("a JSON object")
		}
		if err != nil {
			return api.Errorf(api.CodeInvalid, "the body is not valid JSON at byte %d", d.InputOffset()).Allow("one JSON object in UTF-8")
		}
		if open, err = descend(open, token); err != nil {
			return err
		}
		if len(open) > 0 {
			continue
		}
		if _, err := d.Token(); !errors.Is(err, io.EOF) {
			return api.Errorf(api.CodeInvalid, "the body has trailing data at byte %d", d.InputOffset()).Allow("one JSON object")
		}
		return nil
	}
}

// level is an object or array that the scan is inside of.
type level struct {
	object bool
	value  bool // an object's key was read: a value follows
	keys   map[string]struct{}
	key    string // the last one read
	free   bool   // it is inside a userKeyed field
}

// userKeyed reports whether a field holds a map whose keys users choose. Those may have capitals, at any depth.
// No field of such a name may be decoded into a struct, since encoding/json ignores the case of field names.
func userKeyed(field string) bool {
	return field == "variants" || field == "attributes" || field == "context" || field == "env" || field == "env_secrets"
}

func descend(open []*level, token json.Token) ([]*level, error) {
	if delim, ok := token.(json.Delim); ok && (delim == '}' || delim == ']') {
		return open[:len(open)-1], nil
	}
	if n := len(open); n > 0 && open[n-1].object {
		top := open[n-1]
		if !top.value {
			key, _ := token.(string)
			top.value = true
			return open, top.add(key)
		}
		top.value = false
	}
	delim, ok := token.(json.Delim)
	if !ok {
		if len(open) == 0 {
			return open, api.Errorf(api.CodeInvalid, "the body is a JSON %s", typeName(token)).Allow("a JSON object")
		}
		return open, nil
	}
	if len(open) == 0 && delim != '{' {
		return open, api.Errorf(api.CodeInvalid, "the body is a JSON array").Allow("a JSON object")
	}
	if len(open) == JSONDepthMax {
		return open, api.Errorf(api.CodeInvalid, "the body is nested more than %d levels deep", JSONDepthMax)
	}
	l := &level{object: delim == '{'}
	if n := len(open); n > 0 {
		l.free = open[n-1].free || userKeyed(open[n-1].key)
	}
	if l.object {
		l.keys = map[string]struct{}{}
	}
	return append(open, l), nil
}

func (l *level) add(key string) error {
	if _, twice := l.keys[key]; twice {
		return api.Invalid(bounded(key), "is given twice").Allow("each key once")
	}
	if !l.free && key != strings.ToLower(key) {
		return api.Invalid(bounded(key), "unknown field").Allow("lowercase keys")
	}
	l.keys[key], l.key = struct{}{}, key
	return nil
}

// bounded keeps what a client sent short enough to send back.
func bounded(s string) string {
	if len(s) > api.NameLengthMax {
		return fmt.Sprintf("%.60s...", s)
	}
	return s
}

func typeName(token json.Token) string {
	switch token.(type) {
	case string:
		return "string"
	case bool:
		return "boolean"
	case nil:
		return "null"
	}
	return "number"
}
