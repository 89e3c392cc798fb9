package redact

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/internal/lib/confidential"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const textBytesMax = 2 << 10

var (
	// token matches the keys, sessions, tickets and tokens that debvisor issues, and private keys.
	token    = lazy.Regexp(`(?s)(?:dv[kstr]_|debvisor1-|AGE-SECRET-KEY-)[\w-]{40,}|-----BEGIN [A-Z ]*PRIVATE KEY.*`)
	userInfo = lazy.Regexp(`://[^\s"/]*@`)
	webPath  = lazy.Regexp(`(?i)(https?://[^\s"/?#]*)[/?#][^\s"]*[^\s":,;]`)
	anyPath  = lazy.Regexp(`(://[^\s"/?#]*)[/?#][^\s"]+`)
)

// privateValue matches from the name of a private field in a sentence to the end of the text.
var privateValue = sync.OnceValue(func() *regexp.Regexp {
	var names []string
	var nestedMaps string
	for _, name := range slices.Sorted(maps.Keys(levels())) {
		if levels()[name] < Command {
			continue
		}
		names = append(names, regexp.QuoteMeta(name))
		if _, inner, nested := strings.Cut(name, "."); nested {
			nestedMaps += `|"` + inner + `":\{`
		}
	}
	field := `(?:` + strings.Join(names, "|") + `)`
	change := `(?:^|[:,;] |\.|\b(?:change|set|remove|and) )` + field + `(?:[.\[]\S+| "[^"]*"\S*)?`
	inJSON := `[".]` + field + `(?:\.[^"]*)?":` + nestedMaps
	return regexp.MustCompile(`(?s)(` + change + `) (?:from|=) .*|(` + inJSON + `).+`)
})

// URLs removes the passwords of all URLs, and the paths of web addresses, where webhooks and private downloads have their tokens.
func URLs(text string) string {
	text = userInfo().ReplaceAllString(text, "://")
	return webPath().ReplaceAllString(text, "$1/...")
}

// Reason prepares the reason of a failure for a notification or a prompt. Besides applying URLs, it removes tokens and the
// output of a failed command, which can quote a confidential file.
func Reason(text string) string {
	text = confidential.WithoutOutput(text)
	text = token().ReplaceAllString(text, omitted)
	return URLs(text)
}

// Text prepares any message or log line for a third party. Besides applying Reason, it removes the values of private fields and
// the paths of all URLs, and shortens a long text.
func Text(text string) string {
	hadOutput := confidential.WithoutOutput(text) != text
	text = Reason(text)
	if hadOutput {
		text += ": " + omitted
	}
	text = privateValue().ReplaceAllString(text, "$1$2 "+omitted)
	text = anyPath().ReplaceAllString(text, "$1/"+omitted)
	if len(text) > textBytesMax {
		return strings.ToValidUTF8(text[:textBytesMax], "") + " " + omitted
	}
	return text
}
