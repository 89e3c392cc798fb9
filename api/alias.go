package api

import (
	"slices"
	"strings"
)

// NameOfAlias returns the name of the user or feature flag that text is a spelling of: jane-doe for Jane.Doe, and new-checkout
// for new_checkout or newCheckout. Any other text is returned unchanged.
//
// The result does not depend on which objects exist, and every name stands for itself. So a spelling never means two objects,
// and a new object cannot take over the spellings of another one.
func NameOfAlias(kind, text string) string {
	if kind != KindUser && kind != KindFlag || len(text) > NameLengthMax {
		return text
	}
	var name strings.Builder
	for i := range len(text) {
		switch c := text[i]; {
		case c == '.' || c == '_' || c == '@' && kind == KindUser:
			name.WriteByte('-')
		case isCapital(c):
			if kind == KindFlag && startsWord(text, i) {
				name.WriteByte('-')
			}
			name.WriteByte(c - 'A' + 'a')
		default:
			name.WriteByte(c)
		}
	}
	if CheckName("name", name.String()) != nil {
		return text
	}
	return name.String()
}

func isCapital(c byte) bool { return c >= 'A' && c <= 'Z' }

func isSmallLetter(c byte) bool { return c >= 'a' && c <= 'z' }

// startsWord reports whether the capital at i begins a further word in camel case, as the H and the C of useHTTPCache do.
func startsWord(text string, i int) bool {
	if i == 0 || strings.IndexByte("-._", text[i-1]) >= 0 {
		return false
	}
	return isSmallLetter(text[i-1]) || i+1 < len(text) && isSmallLetter(text[i+1])
}

// RefuseAliasAsName says which name to use if a new object is named by an alias.
func RefuseAliasAsName(kind, text string) *Error {
	name := NameOfAlias(kind, text)
	if name == text {
		return nil
	}
	return Invalid("name", "%q is not a DNS label", text).Do("name the %s %s; %s then works as an alias", kind, name, text)
}

func (f *Flag) checkAliases(p *problems) {
	if len(f.Aliases) > FlagAliasesMax {
		_ = p.add("aliases", "has %d entries", len(f.Aliases)).Allow("at most %d", FlagAliasesMax)
		return
	}
	for i, alias := range f.Aliases {
		shown := CleanText(alias, NameLengthMax)
		switch {
		case NameOfAlias(KindFlag, alias) != f.Name:
			_ = p.add("aliases", "%q is not a spelling of this flag's name", shown).
				Allow("the words of the name, joined by '_', '.' or capitals")
		case alias == f.Name || slices.Contains(f.Aliases[:i], alias):
			_ = p.add("aliases", "repeats %q", shown).Allow("each spelling once, without the name itself")
		}
	}
}
