package spec

import "slices"

// Field is a JSON field of an object that a file can set.
type Field struct {
	JSON      string
	HCL       string  // name of the attribute or block; empty for the label of a block
	Default   string  // value that a file gets if it omits the attribute
	Sensitive bool    // plans do not show the value
	Secret    bool    // it holds the name of a secret, or a map of such names
	Fields    []Field // of a nested block
}

// Fields lists the fields of a kind in the order of a file; nil if files cannot declare the kind. An attribute that takes
// either a value or secret("NAME") is two fields with one HCL name.
func Fields(kind string) []Field {
	if b := kindBlocks()[kind]; b != nil {
		return b.fields()
	}
	return nil
}

func (b *block) fields() []Field {
	var fields []Field
	for _, a := range b.attrs {
		named := a.reference == a.json()
		fields = append(fields, Field{JSON: a.json(), HCL: a.name, Default: a.fallback, Sensitive: a.sensitive(), Secret: named})
		if a.reference != "" && !named {
			fields = append(fields, Field{JSON: a.reference, HCL: a.name, Secret: true})
		}
		if a.secrets {
			fields = append(fields, Field{JSON: a.json() + secretsSuffix, HCL: a.name, Secret: true})
		}
	}
	for _, inner := range b.blocks {
		fields = append(fields, Field{JSON: inner.field, HCL: inner.name, Fields: inner.fields()})
	}
	if b.label != "" {
		return slices.Insert(fields, 0, Field{JSON: b.label})
	}
	return fields
}
