package grpcd

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/debvisor/debvisor/api"
)

// target is where a call goes in the HTTP API, and with what.
type target struct {
	path    string
	query   url.Values
	body    []byte // nil: none
	ifMatch string
	plan    bool
}

// target makes a request to the method's route of a message: fields that the
// path names go there, plan and tenant into the query, revision into If-Match,
// and what is left into the body, or without one into the query.
func (m *method) target(in proto.Message) (*target, error) {
	msg := in.ProtoReflect()
	if err := refuseUnknown(msg); err != nil {
		return nil, err
	}
	t := &target{path: m.path, query: url.Values{}, plan: m.plans}
	rest, bodied := map[string]any{}, m.verb == http.MethodPost || m.verb == http.MethodPut
	fields := msg.Descriptor().Fields()
	for i := range fields.Len() {
		field, name := fields.Get(i), string(fields.Get(i).Name())
		switch {
		case slices.Contains(m.inPath, name):
			text := msg.Get(field).String()
			if err := api.CheckName(name, text); err != nil {
				return nil, err
			}
			t.path = strings.ReplaceAll(t.path, "{"+name+"}", text)
		case !msg.Has(field):
		case name == "plan":
			t.plan = true
		case name == "revision":
			t.ifMatch = strconv.Quote(strconv.FormatUint(msg.Get(field).Uint(), 10))
		case name == "tenant", !bodied:
			if err := t.ask(field, msg.Get(field)); err != nil {
				return nil, err
			}
		default:
			v, err := fieldJSON(field, msg.Get(field))
			if err != nil {
				return nil, err
			}
			rest[name] = v
		}
	}
	if t.plan {
		t.query.Set("plan", "true")
	}
	if !bodied {
		return t, nil
	}
	var err error
	t.body, err = m.bodyOf(rest)
	return t, err
}

// bodyOf is the JSON of what is left for the body.
func (m *method) bodyOf(rest map[string]any) ([]byte, error) {
	if m.body == "" {
		return json.Marshal(rest)
	}
	if inner, ok := rest[string(m.body)]; ok {
		return json.Marshal(inner)
	}
	return []byte("{}"), nil // the route says what is missing
}

// ask puts a field into the query.
func (t *target) ask(field protoreflect.FieldDescriptor, v protoreflect.Value) error {
	name := string(field.Name())
	if name == "limit" && (v.Int() < 0 || v.Int() > PageMax) {
		return api.Invalid(name, "invalid value %d", v.Int()).Allow("1 to %d, or 0 for 100", PageMax)
	}
	if !field.IsList() {
		t.query.Set(name, v.String())
		return nil
	}
	for i := range v.List().Len() {
		t.query.Add(name, v.List().Get(i).String())
	}
	return nil
}

// refuseUnknown refuses a message with fields that this node does not know: it
// would do something else than was asked for.
func refuseUnknown(msg protoreflect.Message) error {
	if len(msg.GetUnknown()) > 0 {
		return api.Errorf(api.CodeInvalid, "the request has fields that this node's %s does not define", msg.Descriptor().Name()).
			Do("compare the client and node versions, or use a newer node")
	}
	var err error
	msg.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case field.Message() == nil || field.IsMap() && field.MapValue().Message() == nil:
		case field.IsMap():
			v.Map().Range(func(_ protoreflect.MapKey, each protoreflect.Value) bool {
				err = refuseUnknown(each.Message())
				return err == nil
			})
		case field.IsList():
			for i := range v.List().Len() {
				if err = refuseUnknown(v.List().Get(i).Message()); err != nil {
					return false
				}
			}
		default:
			err = refuseUnknown(v.Message())
		}
		return err == nil
	})
	return err
}

// fieldJSON is a field as the HTTP API wants it: numbers as numbers, and names as
// the .proto files have them.
func fieldJSON(field protoreflect.FieldDescriptor, v protoreflect.Value) (any, error) {
	switch {
	case field.IsMap():
		out := map[string]any{}
		var err error
		v.Map().Range(func(k protoreflect.MapKey, each protoreflect.Value) bool {
			out[k.String()], err = valueJSON(field.MapValue(), each)
			return err == nil
		})
		return out, err
	case field.IsList():
		out := make([]any, v.List().Len())
		for i := range out {
			var err error
			if out[i], err = valueJSON(field, v.List().Get(i)); err != nil {
				return nil, err
			}
		}
		return out, nil
	}
	return valueJSON(field, v)
}

func valueJSON(field protoreflect.FieldDescriptor, v protoreflect.Value) (any, error) {
	switch field.Kind() {
	case protoreflect.StringKind, protoreflect.BoolKind, protoreflect.DoubleKind, protoreflect.FloatKind:
		return v.Interface(), nil
	case protoreflect.Int32Kind, protoreflect.Int64Kind, protoreflect.Uint32Kind, protoreflect.Uint64Kind:
		return json.Number(v.String()), nil
	case protoreflect.MessageKind:
		return messageJSON(v.Message())
	}
	return nil, fmt.Errorf("field %s: the HTTP API has no equivalent of kind %v", field.FullName(), field.Kind())
}

func messageJSON(msg protoreflect.Message) (any, error) {
	if msg.Descriptor().ParentFile().Package() == "google.protobuf" { // times and free-form objects
		raw, err := protojson.Marshal(msg.Interface())
		if err != nil {
			return nil, api.Errorf(api.CodeInvalid, "cannot decode %s", msg.Descriptor().Name())
		}
		return json.RawMessage(raw), nil
	}
	out := map[string]any{}
	var err error
	msg.Range(func(field protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		out[string(field.Name())], err = fieldJSON(field, v)
		return err == nil
	})
	return out, err
}

// decode puts an answer of the HTTP API into a response. What the .proto files
// do not have of it is left out.
func (m *method) decode(answer []byte, plan bool, out proto.Message) error {
	name := m.answer
	if plan {
		name = "plan"
	}
	into := out.ProtoReflect()
	if name != "" {
		into = into.Mutable(into.Descriptor().Fields().ByName(name)).Message()
	}
	return protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(answer, into.Interface())
}
