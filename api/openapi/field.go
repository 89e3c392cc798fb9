package openapi

import (
	_ "embed" // for the tables
	"fmt"
	"iter"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/authz"
)

var (
	//go:embed comments.txt
	commentTable string
	//go:embed descriptions.txt
	descriptionTable string
	//go:embed enums.txt
	enumTable string
)

// entries yields each key of a table with its text. A line is "KEY KEY...: TEXT", and continues on indented lines.
func entries(table string) iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for line := range strings.Lines(strings.ReplaceAll(table, "\n  ", " ")) {
			if strings.HasPrefix(line, "#") {
				continue
			}
			keys, text, _ := strings.Cut(line, ":")
			for key := range strings.FieldsSeq(keys) {
				if !yield(key, strings.TrimSpace(text)) {
					return
				}
			}
		}
	}
}

// fieldIndex maps each key that a table may use to the schemas of the properties or parameters that it selects.
type fieldIndex map[string][]object

func indexFields(doc object) fieldIndex {
	index := fieldIndex{}
	for name, schema := range children(doc, "components", "schemas") {
		owners := []string{name, "*"}
		if strings.HasPrefix(name, "Page") {
			owners = append(owners, "Page")
		} else if child(schema, "properties", "created_at") != nil && child(schema, "properties", "modified") != nil {
			owners = append(owners, "Meta")
		}
		for field, property := range children(schema, "properties") {
			for _, owner := range owners {
				index[owner+"."+field] = append(index[owner+"."+field], property)
			}
		}
	}
	for _, methods := range children(doc, "paths") {
		for _, op := range children(methods) {
			for name, schema := range parameters(op) {
				index[fmt.Sprint(op["operationId"], "?", name)] = []object{schema}
			}
		}
	}
	return index
}

func (index fieldIndex) addDescriptions() {
	for key, text := range entries(commentTable + descriptionTable) {
		if strings.HasSuffix(key, "_ns") {
			text += " (in nanoseconds)"
		}
		for _, property := range index[key] {
			if property["description"] == nil || !strings.HasPrefix(key, "*.") {
				property["description"] = text
			}
		}
	}
}

func (index fieldIndex) addEnums() {
	lists := valueLists()
	for key, text := range entries(enumTable) {
		var values []string
		for value := range strings.SplitSeq(text, ", ") {
			if list, ok := lists[value]; ok {
				values = append(values, list...)
			} else {
				values = append(values, strings.Trim(value, `"`))
			}
		}
		if strings.HasPrefix(key, "$") {
			lists[key] = values
		}
		for _, schema := range index[key] {
			if items := child(schema, "items"); items != nil {
				schema = items
			}
			schema["enum"] = values
		}
	}
}

// valueLists returns the lists that grow with each new service, so that enums.txt need not repeat them.
func valueLists() map[string][]string {
	lists := map[string][]string{"$controls": api.Controls()}
	add := func(list, value string) { lists[list] = append(lists[list], value) }
	for _, kind := range api.Kinds() {
		add("$kinds", kind.Name)
	}
	for _, verb := range authz.Verbs() {
		add("$verbs", string(verb))
	}
	for _, verb := range api.TaskVerbs() {
		add("$task_verbs", verb.Name)
	}
	for _, rule := range api.BuiltinAlertRules() {
		if rule.Event != "" {
			add("$events", rule.Event)
		}
	}
	return lists
}
