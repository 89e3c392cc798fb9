package disk

import (
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/charmap"

	"github.com/debvisor/debvisor/internal/lib/lazy"
)

var declaredEncoding = lazy.Regexp(`(?i)encoding\s*=\s*["']?([a-z0-9_-]+)`)

// DecodeLegacy converts a VMDK descriptor, VMX or OVF file to UTF-8 from the single-byte encoding that it declares, by
// default Windows-1252. Valid UTF-8 stays, because editors convert files without changing the declaration. Of other
// encodings only ASCII remains: their tables would add a megabyte to the program.
func DecodeLegacy(text []byte) string {
	if utf8.Valid(text) {
		return string(text)
	}
	name := "windows-1252"
	if m := declaredEncoding().FindSubmatch(text); m != nil && !strings.EqualFold(string(m[1]), "UTF-8") {
		name = string(m[1])
	}
	for _, e := range charmap.All {
		if c, ok := e.(*charmap.Charmap); ok && strings.EqualFold(strings.ReplaceAll(c.String(), " ", "-"), name) {
			var out strings.Builder
			for _, b := range text {
				out.WriteRune(c.DecodeByte(b))
			}
			return out.String()
		}
	}
	return strings.ToValidUTF8(string(text), "?")
}
