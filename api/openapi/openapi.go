// Package openapi adds to the OpenAPI document what the Go types cannot express: descriptions, enums,
// servers, and the responses of errors and dry runs.
package openapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"iter"
)

// object is a JSON object of the document.
type object = map[string]any

// Annotate returns the completed form of a document that api/httpd derived from its routes. It caches
// nothing, so each call decodes and encodes the whole document.
func Annotate(document []byte) ([]byte, error) {
	var doc object
	decoder := json.NewDecoder(bytes.NewReader(document))
	decoder.UseNumber()
	if err := decoder.Decode(&doc); err != nil {
		return nil, fmt.Errorf("decode the OpenAPI document: %w", err)
	}
	schemas := child(doc, "components", "schemas")
	if schemas == nil {
		return nil, errors.New("the OpenAPI document has no schemas")
	}
	relax(schemas)
	fields := indexFields(doc)
	fields.addDescriptions()
	fields.addEnums()
	child(doc, "components")["responses"] = errorResponses()
	for path, methods := range children(doc, "paths") {
		for method, op := range children(methods) {
			addResponses(method, path, op)
		}
	}
	doc["servers"] = []object{{
		"url": "https://{address}", "description": "Any node of the cluster",
		"variables": object{"address": object{"default": "localhost:7443", "description": "Host and port of the node"}},
	}}
	return json.Marshal(doc)
}

// relax removes the constraints that would make a validating client reject a correct response.
func relax(schemas object) {
	for _, schema := range children(schemas) {
		if schema["additionalProperties"] == false { // later releases add fields
			delete(schema, "additionalProperties")
		}
	}
	if output := child(schemas, "JobLog", "properties", "data"); output != nil { // null if there is no new output
		output["type"] = []string{"string", "null"}
	}
}

// child returns the object at a path of keys, or nil.
func child(value any, keys ...string) object {
	o, _ := value.(object)
	for _, key := range keys {
		o, _ = o[key].(object)
	}
	return o
}

// children yields the objects directly below a path of keys.
func children(value any, keys ...string) iter.Seq2[string, object] {
	return func(yield func(string, object) bool) {
		for key, member := range child(value, keys...) {
			if o := child(member); o != nil && !yield(key, o) {
				return
			}
		}
	}
}

// parameters returns the schemas of an operation's parameters by name.
func parameters(op object) map[string]object {
	schemas := map[string]object{}
	list, _ := op["parameters"].([]any)
	for _, p := range list {
		if schema := child(p, "schema"); schema != nil {
			schemas[fmt.Sprint(child(p)["name"])] = schema
		}
	}
	return schemas
}
