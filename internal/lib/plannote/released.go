package plannote

import (
	"regexp"
	"strings"

	"github.com/debvisor/debvisor/api"
)

// Other is the code of a note that arrived as a line of text.
const Other = "other"

// releasedCodes recognizes the notes of servers up to release 1.1.0, whose wording is final. The first match counts.
var releasedCodes = []struct {
	code string
	line *regexp.Regexp
}{
	{PermissionDenied, regexp.MustCompile(`^You do not have permission`)},
	{NoNetwork, regexp.MustCompile(`^warning: vm \S+ has no network interface`)},
	{DNSZone, regexp.MustCompile(`^warning: dns_zone `)},
	{AlertBacktest, regexp.MustCompile(`^alert_rule `)},
	{JobSchedule, regexp.MustCompile(`^job `)},
	{BackupCoverage, regexp.MustCompile(`^backup_policy `)},
	{ImageDownload, regexp.MustCompile(`^image `)},
	{GuestShutdown, regexp.MustCompile(`^vm \S+ gets .* to shut down`)},
	{GuestHardware, regexp.MustCompile(`^vm [^/ ]+ `)},
}

// Of returns the notes of a plan, also of one from a server that sends only their lines.
func Of(plan *api.Plan) []api.Note {
	if len(plan.NoteDetails) > 0 {
		return plan.NoteDetails
	}
	notes := FromLines(Other, plan.Notes)
	for i, line := range plan.Notes {
		for _, known := range releasedCodes {
			if known.line.MatchString(line) { // foreign text: debvisor up to 1.1.0
				notes[i].Code = known.code
				break
			}
		}
	}
	return notes
}

// OfPreview returns the notes of a failover preview, also of one from a server that sends only their lines.
func OfPreview(preview *api.FailoverPreview) []api.Note {
	if len(preview.NoteDetails) > 0 {
		return preview.NoteDetails
	}
	return FromLines(Failover, preview.Notes)
}

// FromLines reverses Lines. It is for clients of released fields that carry notes as strings.
func FromLines(code string, lines []string) (notes []api.Note) {
	for _, line := range lines {
		text, warning := strings.CutPrefix(line, api.PlanWarning)
		note := api.Note{Severity: api.SeverityInfo, Code: code, Text: text}
		if warning {
			note.Severity = api.SeverityWarning
		}
		notes = append(notes, note)
	}
	return notes
}
