package confidential_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/confidential"
)

const marker = "https://example.net/file?marker"

// fill gives a value to every field of an object. Those with the tag hide get the marker.
func fill(v reflect.Value, text string, outer ...reflect.Type) {
	switch v.Kind() {
	case reflect.String:
		v.SetString(text)
	case reflect.Pointer:
		if !slices.Contains(outer, v.Type().Elem()) {
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem(), text, outer...)
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() != reflect.Uint8 && !slices.Contains(outer, v.Type().Elem()) {
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0), text, outer...)
		}
	case reflect.Map:
		if v.Type() == reflect.TypeFor[map[string]string]() {
			v.Set(reflect.ValueOf(map[string]string{"key": text}))
		}
	case reflect.Struct:
		for f, value := range v.Fields() {
			if f.IsExported() {
				texts := map[string]string{"": "plain", "output": "exit status 1: " + marker}
				fill(value, cmp.Or(texts[f.Tag.Get("hide")], marker), append(outer, v.Type())...)
			}
		}
	}
}

func filled(t *testing.T, o any) json.RawMessage {
	t.Helper()
	fill(reflect.ValueOf(o).Elem(), "plain")
	row, err := json.Marshal(o)
	if err != nil {
		t.Fatal(err)
	}
	return row
}

func TestEveryDeclaredValueIsHiddenAndNoOther(t *testing.T) {
	t.Parallel()
	for _, kind := range api.Kinds() {
		row := filled(t, kind.New())
		hidden := confidential.Hide(kind.Name, row)
		if bytes.Contains(hidden, []byte("marker")) || bytes.Count(hidden, []byte("plain")) != bytes.Count(row, []byte("plain")) {
			t.Errorf("%s: got %s", kind.Name, hidden)
		}
		if err := json.Unmarshal(hidden, kind.New()); err != nil {
			t.Errorf("a client cannot decode a %s: %v", kind.Name, err)
		}
		has := bytes.Contains(row, []byte("marker"))
		if confidential.Has(kind.Name, row) != has || (confidential.Placeholder(kind.Name, hidden) != "") != has {
			t.Errorf("%s: Has and Placeholder must report %v", kind.Name, has)
		}
		if !bytes.Equal(confidential.Fill(kind.Name, hidden, row), row) || !bytes.Equal(confidential.HideUnknown(kind.Name, row, row), row) {
			t.Errorf("%s: the values do not come back for somebody who has them", kind.Name)
		}
		if !kind.UserEdits {
			continue
		}
		part := json.RawMessage(`{"args":{"operations":[{"op":"` + kind.Name + `.put","body":` + string(row) + `}]}}`)
		if hidden := confidential.Hide(api.KindTask, part); bytes.Contains(hidden, []byte("marker")) {
			t.Errorf("%s in the task of a large apply: got %s", kind.Name, hidden)
		}
	}
	for _, row := range []any{&api.BackupDefinition{}, &api.FormerCopy{}, &api.Standby{}, &api.VMRecord{}} {
		if hidden := confidential.Hide("internal table", filled(t, row)); bytes.Contains(hidden, []byte("marker")) {
			t.Errorf("%T: got %s", row, hidden)
		}
	}
}

// A field that support bundles omit can hold a credential.
func TestPrivateFieldsAreHiddenOrHaveAReason(t *testing.T) {
	t.Parallel()
	reasons := map[string]string{
		"APIKey.Hash":         "no caller gets it",
		"APIKey.NextHash":     "no caller gets it",
		"APIKey.PreviousHash": "no caller gets it",
		"App.HCL":             "it is the catalog's text, without the variables",
		"App.Outputs":         "its parts are declared",
		"Flag.Variants":       "readers evaluate them",
		"License.Token":       "it opens nothing, and clients read its claims",
		"SecretStore.Auth":    "it only refers to the credential",
		"Snapshot.Definition": "its parts are declared",
		"Task.Args":           "the objects in it are found by their fields",
		"Task.Result":         "the objects in it are found by their fields",
		"VM.CloudInit":        "its parts are declared",
		"VM.OVFProperties":    "its parts are declared",
		"VM.SMBIOS":           "its parts are declared",
	}
	seen := map[reflect.Type]bool{}
	var walk func(reflect.Type)
	walk = func(typ reflect.Type) {
		for typ.Kind() == reflect.Pointer || typ.Kind() == reflect.Slice || typ.Kind() == reflect.Map {
			typ = typ.Elem()
		}
		if typ.Kind() != reflect.Struct || seen[typ] {
			return
		}
		seen[typ] = true
		for f := range typ.Fields() {
			name, private, hide := typ.Name()+"."+f.Name, f.Tag.Get("private"), f.Tag.Get("hide")
			if private != "" && private != "personal" && hide == "" && reasons[name] == "" {
				t.Errorf("%s is private, and every reader gets it: add the tag hide", name)
			}
			if !slices.Contains([]string{"", "all", "path", "query", "output"}, hide) {
				t.Errorf("%s has the unknown tag hide:%q", name, hide)
			}
			walk(f.Type)
		}
	}
	for _, kind := range api.Kinds() {
		walk(reflect.TypeOf(kind.New()))
	}
}

func TestURLsKeepWhatCannotBeAToken(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ kind, url, want string }{
		{api.KindImage, "https://example.net/debian.qcow2", "https://example.net/debian.qcow2"},
		{api.KindImage, "https://example.net/a.qcow2?signature=x", "https://example.net/a.qcow2?(not shown)"},
		{api.KindImage, "https://ada:x@example.net/a.qcow2", "https://example.net/a.qcow2?(not shown)"},
		{api.KindSecretHook, "https://example.net/hooks/x", "https://example.net/(not shown)"},
		{api.KindSecretHook, "https://example.net/", "https://example.net/"},
		{api.KindSecretHook, "https://example.net/%zz", "(not shown)"},
	} {
		if got := confidential.Hide(c.kind, json.RawMessage(`{"url":"`+c.url+`"}`)); string(got) != `{"url":"`+c.want+`"}` {
			t.Errorf("%s of a %s: got %s", c.url, c.kind, got)
		}
	}
}

func TestAChangeShowsWhichValuesDiffer(t *testing.T) {
	t.Parallel()
	row := func(userData, network string) json.RawMessage {
		return json.RawMessage(`{"cloud_init":{"files":[{"content":""}],"network":"` + network + `","user_data":"` + userData + `"}}`)
	}
	shared := []api.Change{{Kind: api.KindVM, Before: row("a", "same"), After: row("b", "same")}}
	record := api.Record{Changes: shared}
	if !confidential.HideRecord(&record) {
		t.Fatal("nothing was hidden")
	}
	c := record.Changes[0]
	if !bytes.Equal(c.Before, row(confidential.NotShown, confidential.NotShown)) ||
		!bytes.Equal(c.After, row(confidential.Changed, confidential.NotShown)) {
		t.Errorf("got %s and %s", c.Before, c.After)
	}
	if !bytes.Equal(shared[0].After, row("b", "same")) {
		t.Errorf("the original was changed to %s", shared[0].After)
	}
	if got := confidential.HideUnknown(api.KindVM, row("a", "same"), row("b", "same")); !bytes.Equal(got, row(confidential.NotShown, "same")) {
		t.Errorf("only a known value is shown: got %s", got)
	}
}

func TestOnlyAWholeValueIsAPlaceholder(t *testing.T) {
	t.Parallel()
	for row, want := range map[string]string{
		`{"cloud_init": {"files": [{}, {"content": "(not shown)"}]}}`: "cloud_init.files[1].content",
		`{"cloud_init":{"commands":[["(not shown, changed)"]]}}`:      "cloud_init.commands",
		`{"cloud_init":{"user_data":"#!/bin/sh\n# (not shown)"}}`:     "",
		`{"description":"(not shown)","cloud_init":{}}`:               "",
	} {
		if got := confidential.Placeholder(api.KindVM, json.RawMessage(row)); got != want {
			t.Errorf("%s: got %q, want %q", row, got, want)
		}
	}
}

func FuzzHideKeepsJSONValid(f *testing.F) {
	f.Add(`{"cloud_init":{"user_data":"a","commands":[["b"]],"users":[{"password_hash":null}]},"boot":{"args":{"a":1}}}`)
	f.Add(`{"cloud_init":{"user_data":`)
	f.Add(`[{"host" : {"env" : {"a" : "b"}}, "action":{"url":[123]}}]`)
	f.Fuzz(func(t *testing.T, row string) {
		hidden := confidential.Hide("", json.RawMessage(row))
		if json.Valid([]byte(row)) && !json.Valid(hidden) {
			t.Errorf("got %s", hidden)
		}
		if field := confidential.Placeholder("", json.RawMessage(row)); field != "" && !strings.Contains(row, "(not shown") {
			t.Errorf("%s is no placeholder", field)
		}
	})
}
