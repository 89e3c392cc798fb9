package vmsource

import (
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Limits of an OVF descriptor.
const (
	elementsMax   = 30_000
	attributesMax = 100_000
	depthMax      = 32
)

// element is an XML element that remembers what was read of it. Names match without namespace or case. A nil element is empty.
type element struct {
	name       string
	content    []byte
	attributes []attribute
	parent     *element
	children   []*element
	used       bool
	covered    bool // with everything in it: a finding reports it, or it does not concern the VM
}

type attribute struct {
	name, value string
	used        bool
}

// parseXML returns the document, whose child is the root element.
func parseXML(file, text string) (*element, error) {
	if strings.Count(text, "=") > attributesMax { // the decoder allocates all attributes of an element at once
		return nil, refuse(file, "has too many attributes").Allow("at most %d", attributesMax)
	}
	d := xml.NewDecoder(strings.NewReader(text))
	d.CharsetReader = func(_ string, r io.Reader) (io.Reader, error) { return r, nil } // text is UTF-8 already
	current := &element{}
	for count, depth := 0, 0; count <= elementsMax && depth <= depthMax; {
		token, err := d.Token()
		if errors.Is(err, io.EOF) {
			return current, nil
		} else if err != nil { // its text may quote a password
			line, column := d.InputPos()
			return nil, refuse(file, "is not a valid OVF descriptor: invalid or incomplete XML at line %d, column %d", line, column)
		}
		switch t := token.(type) {
		case xml.Directive:
			return nil, refuse(file, "has a DOCTYPE or XML entities, which are not allowed in OVF")
		case xml.StartElement:
			current = current.add(t)
			count++
			depth++
		case xml.EndElement:
			current = current.parent
			depth--
		case xml.CharData:
			current.content = append(current.content, t...)
		}
	}
	return nil, refuse(file, "has too many elements").Allow("at most %d, on %d levels", elementsMax, depthMax)
}

func (e *element) add(start xml.StartElement) *element {
	child := &element{name: start.Name.Local, parent: e}
	for _, a := range start.Attr {
		if a.Name.Space != "xmlns" && a.Name.Local != "xmlns" {
			child.attributes = append(child.attributes, attribute{name: a.Name.Local, value: a.Value})
		}
	}
	if child.is("Section", "Content") { // OVF 0.9 writes <Section xsi:type="ovf:DiskSection_Type">
		kind := strings.TrimSuffix(child.attr("type"), "_Type")
		child.name = cmp.Or(kind[strings.Index(kind, ":")+1:], child.name)
	}
	e.children = append(e.children, child)
	return child
}

func oneOf(name string, names ...string) bool {
	return slices.ContainsFunc(names, func(other string) bool { return strings.EqualFold(name, other) })
}

func (e *element) is(names ...string) bool { return oneOf(e.name, names...) }

// find returns the children with one of the names, and does not count them as used.
func (e *element) find(names ...string) (found []*element) {
	if e == nil {
		return nil
	}
	for _, c := range e.children {
		if c.is(names...) {
			found = append(found, c)
		}
	}
	return found
}

// all uses the children with one of the names.
func (e *element) all(names ...string) []*element {
	found := e.find(names...)
	for _, c := range found {
		c.used = true
	}
	return found
}

// child uses the first child with a name.
func (e *element) child(name string) *element {
	found := e.find(name)
	if len(found) == 0 {
		return nil
	}
	found[0].used = true
	return found[0]
}

// text uses the first child with a name, and returns its text.
func (e *element) text(name string) string {
	if c := e.child(name); c != nil {
		return strings.TrimSpace(string(c.content))
	}
	return ""
}

// attrs uses the attributes with a name, of which each namespace can have one.
func (e *element) attrs(name string) (values []string) {
	if e == nil {
		return nil
	}
	for i, a := range e.attributes {
		if strings.EqualFold(a.name, name) {
			e.attributes[i].used = true
			values = append(values, a.value)
		}
	}
	return values
}

func (e *element) attr(name string) string { return strings.TrimSpace(cmp.Or(e.attrs(name)...)) }

func (e *element) cover() {
	if e != nil {
		e.covered = true
	}
}

// unused names the attributes and descendants that were not read, except text for people and markup of the document itself.
func (e *element) unused() (names []string) {
	if e == nil || e.covered {
		return nil
	}
	for _, a := range e.attributes {
		if !a.used && !oneOf(a.name, "required", "msgid", "lang", "schemaLocation") {
			names = append(names, api.CleanText(e.name[:min(len(e.name), 40)], 40)+"."+a.name)
		}
	}
	for _, c := range e.children {
		switch {
		case c.covered, c.is("Info", "Description", "Caption", "ElementName", "Label", "Category", "Strings"):
		case c.used:
			names = append(names, c.unused()...)
		default:
			names = append(names, cmp.Or(c.attr("key"), strings.TrimSpace(c.name+" "+cmp.Or(c.attr("href"), c.attr("diskId")))))
		}
	}
	return names
}

func isTrue(value string) bool { return oneOf(value, "true", "1", "yes") }

func isFalse(value string) bool { return oneOf(value, "false", "0", "no") }
