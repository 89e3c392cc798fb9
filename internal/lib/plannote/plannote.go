// Package plannote creates and reads the notes of plans. It keeps api.Plan.Notes derived from api.Plan.NoteDetails.
package plannote

import (
	"cmp"
	"slices"

	"github.com/debvisor/debvisor/api"
	"github.com/debvisor/debvisor/internal/lib/cmdline"
)

// The codes that clients branch on. Each other code stands where its note is written. No code is ever renamed.
const (
	AlertBacktest    = "alert_backtest"
	BackupCoverage   = "backup_coverage"
	DataDeleted      = "data_deleted" // the request names data, and deletes it permanently
	DataLoss         = "data_loss"    // see Loss
	DeclaredInFiles  = "declared_in_files"
	DNSZone          = "dns_zone"
	Failover         = "failover"
	GenerationID     = "generation_id"
	GuestHardware    = "guest_hardware"
	GuestShutdown    = "guest_shutdown"
	ImageDownload    = "image_download"
	JobSchedule      = "job_schedule"
	ManualMount      = "manual_mount"
	NoNetwork        = "no_network"
	PermissionDenied = "permission_denied"
	Standby          = "standby"
	Unmovable        = "unmovable"
	WritesLost       = "writes_lost"
)

// Info returns a note that only the plan shows. Its format has the marks of api.Error.Do.
func Info(code, format string, args ...any) api.Note {
	m := cmdline.Sprintf(format, args...)
	return api.Note{Severity: api.SeverityInfo, Code: code, Text: m.Text, Hint: m.Hint, Command: m.Command}
}

// Infos returns one such note for each text.
func Infos(code string, texts []string) (notes []api.Note) {
	for _, text := range texts {
		notes = append(notes, Info(code, "%s", text))
	}
	return notes
}

// Warning returns a note that the command itself shows too.
func Warning(code, format string, args ...any) api.Note {
	note := Info(code, format, args...)
	note.Severity = api.SeverityWarning
	return note
}

// Loss returns a warning that a change permanently destroys data which its request does not name. The API refuses such a change
// unless the request has api.HeaderAcceptDataLoss.
func Loss(format string, args ...any) api.Note { return Warning(DataLoss, format, args...) }

// IsLoss reports whether a note is a Loss.
func IsLoss(note api.Note) bool { return note.Code == DataLoss }

// Advise ends the text of a note with a command, after a lead such as "; run: ". The text before that becomes the hint.
func Advise(note api.Note, lead string, command cmdline.Command) api.Note {
	note.Hint = cmp.Or(note.Hint, note.Text)
	note.Text += lead + command.String()
	note.Command = command.Parts()
	return note
}

// About returns copies of notes that are also about an object.
func About(notes []api.Note, kind, key string) (about []api.Note) {
	for _, note := range notes {
		about = append(about, note.On(kind, key))
	}
	return about
}

// WithHints returns copies of notes in which those that quote a stored text have a hint too.
func WithHints(notes []api.Note) []api.Note {
	notes = slices.Clone(notes)
	for i, note := range notes {
		if note.Hint == "" {
			stored := cmdline.Stored(note.Text)
			notes[i].Hint = stored.Hint
			notes[i].Command = cmp.Or(note.Command, stored.Command)
		}
	}
	return notes
}

// Add appends notes to a plan.
func Add(plan *api.Plan, notes ...api.Note) {
	plan.NoteDetails = append(plan.NoteDetails, WithHints(notes)...)
	plan.Notes = append(plan.Notes, Lines(notes)...)
}

// Set replaces the notes of a plan.
func Set(plan *api.Plan, notes []api.Note) {
	plan.NoteDetails = nil
	plan.Notes = nil
	Add(plan, notes...)
}

// Lines returns notes in the form of api.Plan.Notes.
func Lines(notes []api.Note) (lines []string) {
	for _, note := range notes {
		lines = append(lines, note.String())
	}
	return lines
}

// Warnings returns the warnings among notes.
func Warnings(notes []api.Note) []api.Note {
	return slices.DeleteFunc(slices.Clone(notes), func(note api.Note) bool { return note.Severity != api.SeverityWarning })
}

// Contains reports whether a note would repeat one of the others.
func Contains(notes []api.Note, note api.Note) bool {
	return slices.ContainsFunc(notes, func(other api.Note) bool { return other.Text == note.Text })
}
