package chat

import (
	"regexp"
	"strings"
	"sync"
	"unicode"

	"github.com/debvisor/debvisor/api"
)

const keyLengthMin = 4 // a shorter key is a placeholder for a server that ignores it, and occurs in ordinary words

var (
	// markup matches a terminal's escape sequence, an HTML tag with an address, or a Markdown link, whose text is the first group.
	markup = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)\x1b\[[0-9;?]*[a-z]|<[a-z][^<>]*(?:href|src)\s*=[^<>]*>|</a>|!?\[([^\[\]]*)\]\([^()]*\)`)
	})
	link = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)[a-z0-9+.-]*://\S*|\b(?:www\.|mailto:|javascript:|data:[a-z]+/)\S+`)
	})
)

// OneLine bounds a text, and removes line breaks, control characters and invisible characters.
func OneLine(text string) string { return api.CleanText(visible(text), api.TextLengthMax) }

func visible(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return r
	}, text)
	return strings.Join(strings.Fields(api.CleanText(text, len(text))), " ")
}

// plain makes text from the endpoint safe to show. The key is masked after all removals, which could join its parts, and before the cut.
func plain(text, key string) string {
	text = visible(markup().ReplaceAllString(text, "$1"))
	return OneLine(link().ReplaceAllString(mask(text, key), "(link removed)"))
}

func mask(text, key string) string {
	if len(key) < keyLengthMin {
		return text
	}
	return strings.ReplaceAll(text, key, "(secret)")
}
