package terraform

import (
	"errors"
	"regexp"
	"strings"

	"github.com/hashicorp/terraform-plugin-go/tfprotov6"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/api/spec"
)

// lineMax is the length in bytes of one line of a warning or an error.
const lineMax = 4096

type diagnostics []*tfprotov6.Diagnostic

func (d *diagnostics) add(severity tfprotov6.DiagnosticSeverity, summary string, lines []string) {
	var cleaned []string
	for _, line := range lines {
		cleaned = append(cleaned, api.CleanText(line, lineMax))
	}
	*d = append(*d, &tfprotov6.Diagnostic{Severity: severity, Summary: api.CleanText(summary, lineMax), Detail: strings.Join(cleaned, "\n")})
}

// warn adds a warning if there are lines. Terraform shows only the first of several warnings that have the same summary.
func (d *diagnostics) warn(summary string, lines ...string) {
	if len(lines) > 0 {
		d.add(tfprotov6.DiagnosticSeverityWarning, summary, lines)
	}
}

// fail adds an error unless it is nil.
func (d *diagnostics) fail(summary, kind string, err error) {
	if err != nil {
		d.add(tfprotov6.DiagnosticSeverityError, summary, explain(kind, err))
	}
}

func (r *request) fail(verb string, v values, err error) {
	r.diagnostics.fail("Cannot "+verb+" "+r.title(v), r.kind.Name, err)
}

// title names an object, e.g. "vm default/web".
func (r *resource) title(v values) string {
	if v.text("name") == "" {
		return r.kind.Name
	}
	return r.kind.Name + " " + r.key(v)
}

// explain returns the lines of an error, with the names that a kind's fields have in a configuration.
func explain(kind string, err error) []string {
	text := err.Error()
	if refusal, ok := errors.AsType[*api.Error](err); ok {
		shown := refusal.Reworded()
		for _, e := range append([]*api.Error{shown}, shown.Details...) {
			if strings.HasPrefix(e.Field, "operations[") {
				_, e.Field, _ = strings.Cut(e.Field, ".")
			}
			e.Message = WithoutUnitSuffixes(e.Message)
			e.Allowed = WithoutUnitSuffixes(e.Allowed)
			if e.Code == api.CodeUnauthenticated {
				e.Next = "set DEBVISOR_KEY to a valid API key, or run: debvisor login"
			}
			if kind != "" && e.Field != "" {
				e.Field = WithoutUnitSuffixes(spec.AttributeName(kind, e.Field))
			}
		}
		text = strings.Replace(text, refusal.Error(), shown.Error(), 1)
	}
	return strings.Split(text, "\n")
}

var unitSuffix = regexp.MustCompile(`_(bytes|ns)\b`)

// WithoutUnitSuffixes turns the JSON fields that a text names, such as memory_bytes, into attributes.
func WithoutUnitSuffixes(text string) string { return unitSuffix.ReplaceAllString(text, "") }
