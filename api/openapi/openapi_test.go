package openapi_test

import (
	"encoding/json"
	"maps"
	"math/rand/v2"
	"os/exec"
	"path"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/openapi"
	"github.com/debvisor/debvisor/fsm/fsmtest"
)

type schema struct {
	Ref            string `json:"$ref"`
	Type           any
	Description    string
	Enum, Required []string
	Items          *schema
	Properties     map[string]*schema
}

type document struct {
	Components struct{ Schemas map[string]*schema }
	Paths      map[string]map[string]struct {
		Parameters []struct{ Name string }
		Responses  map[string]json.RawMessage
	}
}

var baseDocument = sync.OnceValues(exec.Command("go", "run", "../../e2e/openapi").Output)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func annotated[T any](t *testing.T) (doc T) {
	t.Helper()
	base, err := baseDocument()
	check(t, err)
	raw, err := openapi.Annotate(base)
	check(t, err)
	check(t, json.Unmarshal(raw, &doc))
	return doc
}

func schemaOf(kind api.Kind) *schema { return &schema{Ref: reflect.TypeOf(kind.New()).Elem().Name()} }

func TestOtherDocumentsAreRefused(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"", "null", "[]", `{"components": 1}`} {
		if _, err := openapi.Annotate([]byte(text)); err == nil {
			t.Errorf("%q was accepted", text)
		}
	}
}

func TestEveryEntryNamesAField(t *testing.T) {
	t.Parallel()
	if unknown := openapi.UnknownKeys(annotated[map[string]any](t)); len(unknown) > 0 {
		t.Errorf("the document has no such properties or parameters: %v", unknown)
	}
}

func TestMostPropertiesAreDescribed(t *testing.T) {
	t.Parallel()
	var all, described int
	for _, s := range annotated[document](t).Components.Schemas {
		for _, property := range s.Properties {
			if all++; property.Description != "" {
				described++
			}
		}
	}
	if described == 0 || 100*described < 70*all {
		t.Errorf("%d of %d properties have a description, want 70%%; comment the fields and run make generate", described, all)
	}
}

func TestOperationsDeclarePlansAndErrors(t *testing.T) {
	t.Parallel()
	paths := annotated[document](t).Paths
	for route, methods := range paths {
		for method, op := range methods {
			plans := slices.Contains(op.Parameters, struct{ Name string }{"plan"}) || route == "/v1/plan" // which always plans
			if plans != strings.Contains(string(op.Responses["200"]), `/Plan"`) {
				t.Errorf("%s %s: plan parameter %t, response %s", method, route, plans, op.Responses["200"])
			}
		}
	}
	for _, c := range []struct{ method, route, want string }{
		{"get", "/health/ready", "200 400 429 503 default"},
		{"get", "/v1/vms", "200 400 401 403 429 503 default"},
		{"put", "/v1/vms/{name}", "200 201 400 401 403 404 409 428 429 503 504 default"},
		{"put", "/v1/secrets/{name}/value", "200 400 401 403 404 409 429 503 504 default"},
		{"post", "/v1/apply", "200 202 400 401 403 404 409 429 503 504 default"},
	} {
		if got := strings.Join(slices.Sorted(maps.Keys(paths[c.route][c.method].Responses)), " "); got != c.want {
			t.Errorf("%s %s responds with %s, want %s", c.method, c.route, got, c.want)
		}
	}
}

func TestRowsOfRandomLogsMatchTheirSchemas(t *testing.T) {
	t.Parallel()
	doc, machine, valid := annotated[document](t), fsmtest.NewMachine(), map[string]bool{}
	generator, err := fsmtest.NewGenerator(rand.New(rand.NewPCG(1, 2)))
	check(t, err)
	for entry := generator.First(); len(machine.Log) < 5000; entry = generator.Next(machine.FSM.Read()) {
		_, result, err := machine.Append(entry)
		check(t, err)
		if result == nil || result.Record == nil {
			continue
		}
		for _, change := range result.Record.Changes {
			if kind, served := api.LookupKind(change.Kind); served && len(change.After) > 0 {
				var row any
				check(t, json.Unmarshal(change.After, &row))
				doc.validate(schemaOf(kind), kind.Name, row, valid)
			}
		}
	}
	for claim, holds := range valid {
		if !holds && !strings.HasPrefix(claim, "node.failover.profile ") { // the agent checks this field, not Apply
			t.Errorf("the document does not allow that %s", claim)
		}
	}
	if !valid["instance.state is running"] {
		t.Error("the log has no running VM")
	}
}

// validate records each enum value, null and missing required field of a value, and whether the schema allows it.
func (d document) validate(s *schema, at string, value any, valid map[string]bool) {
	if s != nil && s.Ref != "" {
		s = d.Components.Schemas[path.Base(s.Ref)]
	}
	if s == nil {
		return
	}
	switch value := value.(type) {
	case nil:
		_, singleType := s.Type.(string)
		valid[at+" is null"] = !singleType
	case string:
		if s.Enum != nil {
			valid[at+" is "+value] = slices.Contains(s.Enum, value)
		}
	case []any:
		for _, item := range value {
			d.validate(s.Items, at, item, valid)
		}
	case map[string]any:
		for name, property := range s.Properties {
			if member, present := value[name]; present {
				d.validate(property, at+"."+name, member, valid)
			} else if slices.Contains(s.Required, name) {
				valid[at+" lacks "+name] = false
			}
		}
	}
}

// Validate lists the allowed values when it refuses one, so this also finds a new field that has no enum yet.
func TestEnumsAreTheValuesThatValidateAllows(t *testing.T) {
	t.Parallel()
	doc, compared := annotated[document](t), 0
	list, separator := regexp.MustCompile(`^[\w.+-]+((, | or )[\w.+-]+)+$`), regexp.MustCompile(`, | or `)
	for _, kind := range api.Kinds() {
		doc.probe(schemaOf(kind), "@", func(body string, enum []string) {
			o := kind.New()
			if json.Unmarshal([]byte(body), o) != nil || o.Validate() == nil { // times and base64 do not decode
				return
			}
			refusal := api.AsError(o.Validate())
			for _, e := range append([]*api.Error{refusal}, refusal.Details...) {
				userDefined := kind.Name == api.KindFlag || e.Field == "action.verb" // variants, and the verbs of plugins
				if userDefined || !strings.Contains(e.Message, "bogus") || !list.MatchString(e.Allowed) {
					continue
				}
				enum = slices.DeleteFunc(slices.Sorted(slices.Values(enum)), func(value string) bool { return value == "" })
				if compared++; !slices.Equal(enum, slices.Sorted(slices.Values(separator.Split(api.Reword(e.Allowed), -1)))) {
					t.Errorf("%s %s: enums.txt has %q, but Validate allows %s", kind.Name, e.Field, enum, e.Allowed)
				}
			}
		})
	}
	if compared < 60 {
		t.Errorf("only %d fields were compared", compared)
	}
}

// probe calls try for each string field below s, with an object in which only that field is set. In body, @ stands for s.
func (d document) probe(s *schema, body string, try func(body string, enum []string)) {
	wrap := func(value string) string { return strings.Replace(body, "@", value, 1) }
	switch {
	case s.Ref != "" && path.Base(s.Ref) != "Error": // errors nest without a limit
		d.probe(d.Components.Schemas[path.Base(s.Ref)], body, try)
	case s.Items != nil:
		d.probe(s.Items, wrap("[@]"), try)
	case s.Type == "string":
		try(wrap(`"bogus"`), s.Enum)
	}
	for name, property := range s.Properties {
		d.probe(property, wrap(`{"`+name+`":@}`), try)
	}
}
