package httpd_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/schema"
)

func TestEveryWritableKindHasAForm(t *testing.T) {
	t.Parallel()
	s := newServer(t)
	for _, kind := range api.Kinds() {
		if !kind.UserEdits {
			s.want(404, "GET", "/v1/kinds/"+kind.Name, "")
			continue
		}
		var described schema.KindSchema
		if err := json.Unmarshal(s.want(200, "GET", "/v1/kinds/"+kind.Name, "").body, &described); err != nil {
			t.Fatal(err)
		}
		if len(described.Fields) == 0 || described.Fields[0].Name != "name" {
			t.Errorf("the form of %s does not begin with the name", kind.Name)
		}
		checkFormFields(t, kind.Name, described.Fields)
	}
	s.want(404, "GET", "/v1/kinds/nothing", "")
}

func checkFormFields(t *testing.T, parent string, fields []schema.FieldSchema) {
	t.Helper()
	for i, f := range fields {
		path := parent + "." + f.Name
		if f.ReadOnly {
			explained := strings.Contains(f.Help, "by the cluster") || strings.Contains(f.Help, "set by init")
			if !explained && f.Name != "modified" && path != "user.provider" && path != "user.subject" {
				t.Errorf(`no form can set %s: add it to api/spec/schema.go, or describe it as "set by the cluster"`, path)
			}
			continue
		}
		listTypes := []string{schema.Text, schema.Integer, schema.Number, schema.Command, schema.Block}
		if f.Type == "" || f.List && !slices.Contains(listTypes, f.Type) {
			t.Errorf("the panel has no input for the type of %s", path)
		}
		if f.Common && i > 0 && !fields[i-1].Common && !strings.Contains(parent, ".") {
			t.Errorf("the common field %s follows a folded one", path)
		}
		for _, kind := range []string{f.Refers, f.Selects} {
			if _, known := api.LookupKind(kind); kind != "" && !known {
				t.Errorf("%s refers to the unknown kind %s", path, kind)
			}
		}
		if f.When != nil {
			checkFormCondition(t, path, f.When, fields)
		}
		checkFormFields(t, path, f.Fields)
	}
}

// checkFormCondition fails for a value that the sibling cannot have, since it would hide the field forever.
func checkFormCondition(t *testing.T, path string, when *schema.FieldCondition, siblings []schema.FieldSchema) {
	t.Helper()
	sibling := siblings[slices.IndexFunc(siblings, func(f schema.FieldSchema) bool { return f.Name == when.Field })]
	for _, value := range when.Values {
		if sibling.Enum != nil && value != "" && value != "*" && !slices.Contains(sibling.Enum, value) {
			t.Errorf("%s applies if %s is %q, which is not one of %v", path, when.Field, value, sibling.Enum)
		}
	}
}
