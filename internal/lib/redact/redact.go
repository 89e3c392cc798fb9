// Package redact removes private values from API responses and logs before they are passed to a third party.
package redact

import (
	"bytes"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/debvisor/debvisor/internal/lib/commandoutput"
)

const (
	omitted      = "(omitted)"
	textBytesMax = 2 << 10

	// privateFields hold credentials, or free-form content into which people put them.
	privateFields = "cloud_init|user_data|ovf_properties|ovf_property|definition|command|commands|args|content|validate|check|reload|" +
		"settings|ifupdown_options|tail|token|password|password_hash|passphrase|hash|previous_hash|next_hash|ciphertext|hcl|variables|outputs"
)

var (
	// privateText matches the start of the value of a private field in a sentence.
	privateText = sync.OnceValue(func() *regexp.Regexp {
		const (
			field  = `(?:` + privateFields + `|(?:host|guest)\.env)`
			change = `(?:^|[:,;] |\.|\b(?:change|set|remove|and) )` + field + `(?:[.\[]\S+| "[^"]*"\S*)?`
			inJSON = `[".]` + field + `(?:\.[^"]*)?":|"env":\{`
		)
		return regexp.MustCompile(`(?s)(` + change + `) (?:from|=) .*|(` + inJSON + `).+`)
	})
	// credential matches the keys, sessions, tickets and tokens that debvisor issues, and private keys.
	credential = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?s)(?:dv[kstr]_|debvisor1-|AGE-SECRET-KEY-)[\w-]{40,}|-----BEGIN [A-Z ]*PRIVATE KEY.*`)
	})
	// address matches a URL. All but its scheme and host can be a credential, as in a webhook or a signed download.
	address = sync.OnceValue(func() *regexp.Regexp {
		return regexp.MustCompile(`(?i)([a-z][a-z0-9+]*://)(?:[^\s/"]*@)?([^\s/?#"]*)(?:([/?#])[^\s"]+)?`)
	})
)

// JSON removes private values from a JSON document, at any depth, because backups, the trash and history embed other objects.
func JSON(raw []byte) ([]byte, error) {
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var value any
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	return json.Marshal(redactValue(value))
}

func redactValue(value any) any {
	switch v := value.(type) {
	case string:
		return Text(v)
	case []any:
		for i := range v {
			v[i] = redactValue(v[i])
		}
	case map[string]any:
		redactObject(v)
	}
	return value
}

func redactObject(object map[string]any) {
	path, _ := object["path"].([]any) // of an api.StepChange
	privateChange := slices.ContainsFunc(path, func(part any) bool {
		name, _ := part.(string)
		return isPrivate(name) || name == "env"
	})
	for name, value := range object {
		_, nested := value.(map[string]any) // a job's environment, unlike the label env
		if isPrivate(name) || name == "env" && nested || privateChange && (name == "before" || name == "after") {
			object[name] = omitted
		} else {
			object[name] = redactValue(value)
		}
	}
}

// isPrivate also takes the path of a field, as in the set of a runbook's step.
func isPrivate(field string) bool {
	for part := range strings.SplitSeq(field, ".") {
		if strings.Contains("|"+privateFields+"|", "|"+part+"|") || part == "env" && part != field {
			return true
		}
	}
	return false
}

// Text removes private values from one message or log line, and shortens a long one.
func Text(text string) string {
	if cut := commandoutput.Cut(text); cut != text {
		text = cut + ": " + omitted
	}
	text = credential().ReplaceAllString(text, omitted)
	text = privateText().ReplaceAllString(text, "$1$2 "+omitted)
	text = address().ReplaceAllStringFunc(text, func(url string) string {
		parts := address().FindStringSubmatch(url)
		if parts[3] == "" {
			return parts[1] + parts[2]
		}
		return parts[1] + parts[2] + "/" + omitted
	})
	if len(text) > textBytesMax {
		return strings.ToValidUTF8(text[:textBytesMax], "") + " " + omitted
	}
	return text
}
