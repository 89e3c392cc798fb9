package cli

import (
	"encoding/csv"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/lazy"
)

const matchHelp = "route only alerts with this label, as key=value, key!=value, key=~regexp, key!~regexp, " +
	"'key in (a,b)' or 'key not in (a,b)'; may be repeated"

// matcherStart recognizes the forms other than key=value.
var matcherStart = lazy.Regexp(`^ *[^ =!~"]+( *(!=|=~|!~)| +(in|not *in)\b)`)

// parseMatchers sorts terms into the match and the matchers of a route or silence. The server checks the matchers.
func parseMatchers(cmd *cobra.Command, terms []string) (match map[string]string, matchers []string, err error) {
	var pairs []string
	for _, term := range terms {
		switch {
		case matcherStart().MatchString(term):
			matchers = append(matchers, strings.TrimSpace(term))
		case strings.Contains(term, "="):
			pairs = append(pairs, strings.TrimLeft(term, " "))
		default:
			return nil, nil, usage(cmd, "invalid matcher %q: expected e.g. key=value, key!=value, key=~regexp or 'key in (a,b)'", term)
		}
	}
	match, err = parseLabels(cmd, pairs)
	return match, matchers, err
}

// setRouteMatch replaces all conditions of a route with those of --match.
func setRouteMatch(cmd *cobra.Command, r *api.AlertRoute, values []string) (err error) {
	var all []string
	for _, value := range values {
		if value == "" {
			continue
		}
		terms := splitMatchers(value)
		if !slices.ContainsFunc(terms, matcherStart().MatchString) { // plain pairs are CSV, as in every list flag
			terms, err = csv.NewReader(strings.NewReader(value)).Read()
			if err != nil {
				return usage(cmd, "invalid matcher %q: write key=value without quotes", value)
			}
		}
		all = append(all, terms...)
	}
	r.Match, r.Matchers, err = parseMatchers(cmd, all)
	return err
}

// splitMatchers splits at the commas that are not escaped, in brackets or in quotes.
func splitMatchers(text string) (terms []string) {
	var start, depth int
	var quoted bool
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '(' || c == '[' || c == '{':
			depth++
		case c == ')' || c == ']' || c == '}':
			depth--
		case c == ',' && depth == 0:
			terms = append(terms, text[start:i])
			start = i + 1
		}
	}
	return append(terms, text[start:])
}

// matchText shows the conditions of a route or silence.
func matchText(match map[string]string, matchers []string) string {
	if len(match) > 0 {
		matchers = append([]string{labelText(match)}, matchers...)
	}
	return strings.Join(matchers, ",")
}
