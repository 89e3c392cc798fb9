package api

import (
	_ "embed"
	"fmt"
	"regexp"
	"strings"
	"sync"
)

// Apply stores the text of each refusal, so the messages of this package and of fsm that cluster version 1 had are part of the
// stored format and cannot be edited. wording.txt says how to display them. A new message needs no entry: write it plainly.
//
//go:embed wording.txt
var wordingTable string

type wording struct {
	literal   string // the longest fixed part of the stored text, for a quick rejection
	stored    func() *regexp.Regexp
	displayed string // a format whose arguments are the submatches of stored
}

var wordings = sync.OnceValue(func() (all []wording) {
	verb := regexp.MustCompile(`%[sdq]`)
	groups := strings.NewReplacer("%s", `(.+?)`, "%d", `(-?[0-9][^ ]*?)`, "%q", `("(?:[^"\\]|\\.)*")`)
	for line := range strings.Lines(wordingTable) {
		stored, displayed, ok := strings.Cut(strings.TrimSuffix(line, "\n"), "\t")
		if !ok {
			continue // a comment
		}
		w := wording{displayed: verb.ReplaceAllString(displayed, "%s"), stored: sync.OnceValue(func() *regexp.Regexp {
			return regexp.MustCompile("^" + groups.Replace(regexp.QuoteMeta(stored)) + "$")
		})}
		for _, part := range verb.Split(stored, -1) {
			if len(part) > len(w.literal) {
				w.literal = part
			}
		}
		all = append(all, w)
	}
	return all
})

// Reword returns the displayed form of a message of cluster version 1, and any other text unchanged. Apply must not store the
// result, which can differ between releases.
func Reword(text string) string {
	if text == "" {
		return text
	}
	for _, w := range wordings() {
		if !strings.Contains(text, w.literal) {
			continue
		}
		if match := w.stored().FindStringSubmatch(text); match != nil {
			args := make([]any, len(match)-1)
			for i, arg := range match[1:] {
				args[i] = Reword(arg) // a message can contain another
			}
			return fmt.Sprintf(w.displayed, args...)
		}
	}
	return text
}

// Reworded returns a copy of the error for display, with Reword applied to its texts. It returns nil for nil.
func (e *Error) Reworded() *Error {
	if e == nil {
		return nil
	}
	out := *e
	out.Message, out.Allowed, out.Next, out.Details = Reword(e.Message), Reword(e.Allowed), Reword(e.Next), nil
	for _, detail := range e.Details {
		out.Details = append(out.Details, detail.Reworded())
	}
	return &out
}
