package confidential

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"reflect"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
)

// Values of the tag. Every other one counts as "query".
const (
	extentAll    = "all"
	extentPath   = "path"
	extentOutput = "output"
)

// operationBody is the block in which an operation of an apply has its object.
const operationBody = "body"

// declarations lists the confidential fields of a type. A field is known by its name and that of the block around it, so that
// it is also found where a task or an internal table embeds an object. The block of the outermost fields is "".
type declarations struct {
	extents map[string]map[string]string // by block and field
	clues   [][]byte                     // a row that contains none of these has no such field
	embeds  bool                         // the type holds JSON of any form
}

func (d *declarations) add(block, field, extent string) {
	if d.extents == nil {
		d.extents = map[string]map[string]string{}
	}
	if d.extents[block] == nil {
		d.extents[block] = map[string]string{}
	}
	if known := d.extents[block][field]; known != extentAll && known != extentPath {
		d.extents[block][field] = extent
	}
	clue := []byte(`"` + block + `"`)
	if block == "" {
		clue = []byte(`"` + field + `"`)
	}
	if !slices.ContainsFunc(d.clues, func(known []byte) bool { return bytes.Equal(known, clue) }) {
		d.clues = append(d.clues, clue)
	}
}

// addType declares the fields of a type. The types in outer enclose it.
func (d *declarations) addType(block string, t reflect.Type, outer ...reflect.Type) {
	for t.Kind() == reflect.Pointer || t.Kind() == reflect.Slice || t.Kind() == reflect.Map {
		d.embeds = d.embeds || t == reflect.TypeFor[json.RawMessage]()
		t = t.Elem()
	}
	if t.Kind() != reflect.Struct || slices.Contains(outer, t) {
		return
	}
	for f := range t.Fields() {
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch extent := f.Tag.Get("hide"); {
		case extent != "":
			d.add(block, name, extent)
		case f.Anonymous && name == "":
			d.addType(block, f.Type, append(outer, t)...)
		case f.IsExported():
			d.addType(name, f.Type, append(outer, t)...)
		}
	}
}

// embedded has the fields of all kinds, as rows of any other form can hold them.
var embedded = sync.OnceValue(func() *declarations {
	d := &declarations{}
	for _, kind := range api.Kinds() {
		d.addType(operationBody, reflect.TypeOf(kind.New()))
	}
	return d
})

var byKind = sync.OnceValue(func() map[string]*declarations {
	all := map[string]*declarations{}
	for _, kind := range api.Kinds() {
		d := &declarations{}
		d.addType("", reflect.TypeOf(kind.New()))
		if d.embeds {
			for _, other := range api.Kinds() {
				d.addType(operationBody, reflect.TypeOf(other.New()))
			}
		}
		all[kind.Name] = d
	}
	return all
})

// Declared reports whether objects of a kind can have confidential values.
func Declared(kind string) bool { return len(declarationsOf(kind).clues) > 0 }

func declarationsOf(kind string) *declarations {
	if d := byKind()[kind]; d != nil {
		return d
	}
	return embedded()
}

// value is a confidential text or list that is not empty.
type value struct {
	at     jsontext.Pointer
	raw    []byte // part of the row
	offset int
	extent string
}

// find lists the confidential values in their order.
func find(kind string, row json.RawMessage) ([]value, error) {
	d := declarationsOf(kind)
	if !slices.ContainsFunc(d.clues, func(clue []byte) bool { return bytes.Contains(row, clue) }) {
		return nil, nil
	}
	s := scanner{declarations: d, row: row, in: jsontext.NewDecoder(bytes.NewBuffer(row), jsontext.AllowDuplicateNames(true))}
	err := s.scan(d.extents[""])
	return s.found, err
}

type scanner struct {
	*declarations
	row   []byte
	in    *jsontext.Decoder
	found []value
}

// scan reads the next value, whose objects have those confidential fields.
func (s *scanner) scan(extents map[string]string) error {
	switch s.in.PeekKind() {
	case '[':
		return s.each(']', func() error { return s.scan(extents) })
	case '{':
		return s.members(func(name []byte) error {
			if extent, ok := extents[string(name)]; ok {
				return s.collect(extent)
			}
			return s.scan(s.extents[string(name)])
		})
	}
	return s.in.SkipValue()
}

// collect reads the value of a confidential field.
func (s *scanner) collect(extent string) error {
	if s.in.PeekKind() == '{' {
		return s.members(func([]byte) error { return s.collect(extent) })
	}
	raw, err := s.in.ReadValue()
	if err != nil || len(raw) <= len(`""`) || raw.Kind() == 'n' {
		return err
	}
	end := int(s.in.InputOffset())
	s.found = append(s.found, value{at: s.in.StackPointer(), raw: s.row[end-len(raw) : end], offset: end - len(raw), extent: extent})
	return nil
}

// members reads an object. visit must read the value of each name, and the name is valid until then.
func (s *scanner) members(visit func(name []byte) error) error {
	return s.each('}', func() error {
		quoted, err := s.in.ReadValue()
		if err != nil {
			return err
		}
		return visit(quoted[1 : len(quoted)-1])
	})
}

func (s *scanner) each(end jsontext.Kind, visit func() error) error {
	if _, err := s.in.ReadToken(); err != nil {
		return err
	}
	for s.in.PeekKind() != end {
		if err := visit(); err != nil {
			return err
		}
	}
	_, err := s.in.ReadToken()
	return err
}
