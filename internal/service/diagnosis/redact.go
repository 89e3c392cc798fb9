package diagnosis

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/fsm"
	"github.com/debvisor/debvisor/internal/lib/commandoutput"
)

func pattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

var (
	// Any part of a web address after its host may be a token, as in the webhooks of chat services.
	webPath  = pattern(`(?i)(https?://[^\s"/?#]*)[/?#][^\s"]*[^\s":,;]`)
	userInfo = pattern(`://[^\s"/]*@`)
	// A name, with the word before it if that announces a person.
	namePattern = pattern(`(?:\b((?:owner |by )?(?:user[: ]|key[: ])|owner |by ))?(\w(?:[\w.@+-]*\w)?)`)
)

func withoutCredentials(text string) string {
	return webPath().ReplaceAllString(userInfo().ReplaceAllString(text, "://"), "$1/...")
}

// redact replaces the names of users and API keys, and mail addresses. An object may share its name with a user.
func (q *inquiry) redact(f *api.DiagnosisFact) string {
	_, author, _ := strings.Cut(f.By, ":")
	text := commandoutput.Cut(withoutCredentials(cmp.Or(f.Redacted, f.Text)))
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
	return slices.ContainsFunc(q.subjects, func(s *subject) bool { return s.name() == name && !personalKind(s.kind) })
}

func personalKind(kind string) bool {
	return slices.Contains([]string{api.KindUser, api.KindAPIKey, api.KindSession, api.KindFactor, api.KindToken, api.KindRotation,
		api.KindOnCallOverride}, kind)
}

func byPerson(by string) bool { return strings.HasPrefix(by, "user:") || strings.HasPrefix(by, "key:") }

// secretPart cuts the path of a field after the part whose content may be a secret; empty if there is none.
func secretPart(field string) string {
	return pathThrough(field, "cloud_init", "ovf_properties", "smbios", "env", "files", "content", "settings", "headers", "password",
		"token", "hash", "key", "definition", "document", "tail", "result", "auth", "variants", "value", "hcl", "variables", "outputs")
}

// private reports whether the values of a field must stay in the cluster: they are free text, or name people.
func private(kind, field string) bool {
	return personalKind(kind) || kind == api.KindHostConfig || pathThrough(field, "command", "commands", "args", "description", "comment",
		"note", "advice", "reason", "error", "user", "users", "by", "acked_by", "resolved_by", "ended_by", "run_as") != ""
}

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
