package api

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"regexp/syntax"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Limits of the matchers of a route or silence.
const (
	AlertMatchersMax      = 16
	AlertMatcherBytesMax  = 1024
	AlertMatcherValuesMax = 64   // of a list
	AlertMatcherRegexpMax = 1000 // characters of a regular expression, with counted repetitions expanded

	matcherCacheMax = 4096
)

const matcherForms = "key=value, key!=value, key=~regexp, key!~regexp, key in (a, b) or key not in (a, b)"

// AlertMatcher is a condition on one label of an alert. A missing label has the empty value.
type AlertMatcher struct {
	Text     string // as it was written
	Label    string
	Negative bool
	Values   []string // none for a regular expression

	pattern *regexp.Regexp
}

// Accepts reports whether a value of the label meets the condition.
func (m AlertMatcher) Accepts(value string) bool {
	if m.pattern != nil {
		return m.pattern.MatchString(value) != m.Negative
	}
	return slices.Contains(m.Values, value) != m.Negative
}

var (
	matcherSyntax = lazyRegexp(`^ *([^ =!~]+)(?: *(=~|!~|!=|=)(.*)| +(in|not *in) *\((.*)\) *)$`)
	matcherItem   = lazyRegexp(`^ *("(?:[^"\\]|\\.)*"|[^,]*) *,`)
)

// ParseAlertMatcher reads key=value, key!=value, key=~regexp, key!~regexp, key in (a, b) or key not in (a, b). Values may have
// double quotes. A regular expression has the syntax of RE2, and must match the whole value.
func ParseAlertMatcher(text string) (AlertMatcher, error) {
	parts := matcherSyntax().FindStringSubmatch(text)
	if parts == nil {
		return AlertMatcher{}, errors.New("is not a matcher")
	}
	operator := parts[2] + parts[4]
	m := AlertMatcher{Text: text, Label: parts[1], Negative: operator[0] == '!' || strings.HasPrefix(operator, "not")}
	items := []string{parts[3]}
	if parts[4] != "" {
		items = splitMatcherList(parts[5])
	}
	if len(items) > AlertMatcherValuesMax {
		return AlertMatcher{}, fmt.Errorf("has more than the limit of %d values", AlertMatcherValuesMax)
	}
	for _, item := range items {
		value, err := matcherValue(strings.Trim(item, " "))
		if err != nil {
			return AlertMatcher{}, err
		}
		m.Values = append(m.Values, value)
	}
	if !strings.HasSuffix(operator, "~") {
		return m, nil
	}
	pattern, err := compileMatcher(m.Values[0])
	if err != nil {
		return AlertMatcher{}, err
	}
	return AlertMatcher{Text: text, Label: m.Label, Negative: m.Negative, pattern: pattern}, nil
}

func splitMatcherList(list string) (items []string) {
	for rest := list + ","; rest != ""; {
		item := matcherItem().FindStringSubmatch(rest)
		items = append(items, item[1])
		rest = rest[len(item[0]):]
	}
	return items
}

func matcherValue(text string) (string, error) {
	switch {
	case text == "" || text == `""`: // as an unset variable leaves it
		return "", errors.New("has an empty value; key=~.+ requires a label, and key!~.+ its absence")
	case strings.ContainsAny(text[:1], "=~'"):
		return "", fmt.Errorf("has a value that starts with %s; if that is intended, put it in double quotes", text[:1])
	case text[0] != '"':
		return text, nil
	}
	value, err := strconv.Unquote(text)
	if err != nil {
		return "", errors.New(`has an invalid quoted value; within quotes, write \\ for a backslash`)
	}
	return value, nil
}

// compileMatcher runs in Apply, so its errors do not quote those of Go, and it refuses classes that change with Unicode versions.
func compileMatcher(expr string) (*regexp.Regexp, error) {
	if bare := strings.ReplaceAll(expr, `\\`, ""); strings.Contains(bare, `\p`) || strings.Contains(bare, `\P`) {
		return nil, errors.New(`has a Unicode class (\p), which is not supported`)
	}
	invalid := errors.New("has an invalid regular expression; the syntax is RE2, where .* matches any text")
	parsed, err := syntax.Parse(expr, syntax.Perl)
	if err != nil {
		return nil, invalid
	}
	if regexpSize(parsed) > AlertMatcherRegexpMax {
		return nil, fmt.Errorf("has a regular expression that expands to more than the limit of %d characters", AlertMatcherRegexpMax)
	}
	pattern, err := regexp.Compile("^(?:" + expr + ")$")
	if err != nil {
		return nil, invalid
	}
	return pattern, nil
}

func regexpSize(r *syntax.Regexp) (size int) {
	if r.Op == syntax.OpLiteral {
		return len(r.Rune)
	}
	for _, sub := range r.Sub {
		size += regexpSize(sub)
	}
	if r.Op == syntax.OpRepeat {
		size *= max(r.Min, r.Max)
	}
	return max(size, 1)
}

// matcherCache holds parsed matchers, because every alert is compared with every route and silence each second.
var matcherCache = struct {
	sync.Mutex
	byText map[string]AlertMatcher
}{byText: map[string]AlertMatcher{}}

func cachedMatcher(text string) AlertMatcher {
	matcherCache.Lock()
	defer matcherCache.Unlock()
	m, known := matcherCache.byText[text]
	if !known {
		if len(matcherCache.byText) >= matcherCacheMax {
			clear(matcherCache.byText)
		}
		m, _ = ParseAlertMatcher(text) // an invalid one is zero, and accepts nothing
		matcherCache.byText[text] = m
	}
	return m
}

// MatchAlert reports whether an alert's labels meet both the match and the matchers of a route or silence.
func MatchAlert(labels, match map[string]string, matchers []string) bool {
	return MatchLabels(labels, match) && !slices.ContainsFunc(matchers, func(text string) bool {
		m := cachedMatcher(text)
		return !m.Accepts(labels[m.Label])
	})
}

// AlertMatchers gives the match and the matchers of a route or silence one form. Callers must not change their values.
func AlertMatchers(match map[string]string, matchers []string) (all []AlertMatcher) {
	for _, label := range slices.Sorted(maps.Keys(match)) {
		all = append(all, AlertMatcher{Text: label + "=" + match[label], Label: label, Values: []string{match[label]}})
	}
	for _, text := range matchers {
		all = append(all, cachedMatcher(text))
	}
	return all
}

func checkMatchers(p *problems, matchers []string) {
	if len(matchers) > AlertMatchersMax {
		_ = p.add("matchers", "has %d entries", len(matchers)).Allow("at most %d", AlertMatchersMax)
		return
	}
	for i, text := range matchers {
		field := fmt.Sprintf("matchers[%d]", i)
		checkText(p, field, text, AlertMatcherBytesMax)
		if len(text) > AlertMatcherBytesMax {
			continue
		}
		m, err := ParseAlertMatcher(text)
		if err != nil {
			_ = p.add(field, "%q %v", CleanText(text, NameLengthMax), err).Allow(matcherForms)
			continue
		}
		checkLabels(p, field, map[string]string{m.Label: ""})
	}
}
