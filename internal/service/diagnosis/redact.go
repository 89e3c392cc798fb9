package diagnosis

import (
	"cmp"
	"slices"
	"strings"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/lazy"
	"github.com/debvisor/debvisor/internal/lib/redact"
)

// A name, with the word before it if that announces a person.
var namePattern = lazy.Regexp(`(?:\b((?:owner |by )?(?:user[: ]|key[: ])|owner |by ))?(\w(?:[\w.@+-]*\w)?)`)

// redact replaces the names of users and API keys, and mail addresses. An object may share its name with a user.
func (q *inquiry) redact(f *api.DiagnosisFact) string {
	_, author, _ := strings.Cut(f.By, ":")
	text := redact.Reason(cmp.Or(f.Redacted, f.Text))
	return namePattern().ReplaceAllStringFunc(text, func(match string) string {
		parts := namePattern().FindStringSubmatch(match)
		lead, name := parts[1], parts[2]
		personal := name == author && byPerson(f.By) || fsm.Users.Get(q.view, name) != nil || fsm.APIKeys.Get(q.view, name) != nil
		if strings.Contains(name, "@") || strings.HasSuffix(lead, ":") || personal && (lead != "" || !q.namesObject(name)) {
			return lead + "[name]"
		}
		return match
	})
}

func (q *inquiry) namesObject(name string) bool {
	return slices.ContainsFunc(q.subjects, func(s *subject) bool { return s.name() == name && !redact.PersonalKind(s.kind) })
}

func byPerson(by string) bool { return strings.HasPrefix(by, "user:") || strings.HasPrefix(by, "key:") }

func pathThrough(field string, names ...string) string {
	offset := 0
	for part := range strings.SplitSeq(field, ".") {
		if name, _, _ := strings.Cut(part, "["); slices.Contains(names, name) {
			return field[:offset+len(name)]
		}
		offset += len(part) + 1
	}
	return ""
}

func shorten(text string, bytesMax int) string {
	const ellipsis = "..."
	if len(text) > bytesMax {
		return api.CleanText(text, bytesMax-len(ellipsis)) + ellipsis
	}
	return api.CleanText(text, bytesMax)
}
