package cmdline

import (
	"fmt"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

// Message is a text for a terminal, with what a client that has its own controls shows instead.
type Message struct {
	Text    string
	Hint    string           // without commands and flags; empty: the text has none, or nothing else
	Command *api.AdviceParts // nil: none is known
}

// Sprintf formats a message as api.Error.Do formats a next step, which also describes the marks.
func Sprintf(format string, args ...any) Message {
	if !strings.Contains(format, "[[") {
		return Message{Text: fmt.Sprintf(format, args...)}
	}
	step := new(api.Error).Do(format, args...)
	return Message{Text: step.Next, Hint: step.Hint, Command: step.Command}
}

// Parse reverses String.
func Parse(line string) (c Command) {
	words := shellWord().FindAllString(strings.TrimPrefix(line, "debvisor "), -1)
	for i := 0; i < len(words); i++ {
		if words[i] == "--tenant" && i+1 < len(words) {
			i++
			c = c.In(words[i])
			continue
		}
		c.Words = append(c.Words, shellQuotes().ReplaceAllString(words[i], "$1$2"))
	}
	return c
}

var (
	shellWord   = lazy.Regexp(`(?:'[^']*'|\\'|[^ '])+`)
	shellQuotes = lazy.Regexp(`'([^']*)'|\\(')`)
)
